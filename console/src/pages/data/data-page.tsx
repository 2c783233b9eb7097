import type { ReactElement } from 'react';
import { Page } from '../../ui/page.tsx';

export function DataPage(): ReactElement {
  return <Page title="Data" />;
}
