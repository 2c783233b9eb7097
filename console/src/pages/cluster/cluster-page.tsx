import type { ReactElement } from 'react';
import { Page } from '../../ui/page.tsx';

export function ClusterPage(): ReactElement {
  return <Page title="Cluster" />;
}
