import type { ReactElement } from 'react';
import { Page } from '../../ui/page.tsx';

export function NodesPage(): ReactElement {
  return <Page title="Nodes" />;
}
