import type { ReactElement } from 'react';
import { Page } from '../../ui/page.tsx';

export function ConflictsPage(): ReactElement {
  return <Page title="Conflicts" />;
}
