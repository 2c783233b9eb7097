import type { ReactElement } from 'react';
import { Page } from '../../ui/page.tsx';

export function KeyPage(): ReactElement {
  return <Page title="Key" />;
}
