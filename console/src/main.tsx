import { QueryClientProvider } from '@tanstack/react-query';
import { StrictMode } from 'react';
import { createRoot } from 'react-dom/client';
import './ui/tokens.css';
import './ui/base.css';
import './ui/components.css';
import { prefetchFirstQueries } from './api/queries.ts';
import { queryClient } from './api/query-client.ts';
import { App } from './shell/app.tsx';
import { guardBrowserNavigation } from './shell/drafts.ts';
import { applyStoredTheme } from './shell/theme.ts';

void prefetchFirstQueries();
applyStoredTheme();
guardBrowserNavigation();
createRoot(document.getElementById('root') as HTMLElement).render(
  <StrictMode>
    <QueryClientProvider client={queryClient}>
      <App />
    </QueryClientProvider>
  </StrictMode>,
);
