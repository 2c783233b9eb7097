import {
  Activity,
  Boxes,
  Database,
  FlaskConical,
  GitMerge,
  KeyRound,
  type LucideIcon,
  Server,
} from 'lucide-react';
import type { ComponentType } from 'react';
import { hasPlayground } from '../api/root.ts';
import type { Permissions } from '../api/session.ts';
import { ClusterPage } from '../pages/cluster/cluster-page.tsx';
import { ConflictsPage } from '../pages/conflicts/conflicts-page.tsx';
import { DataPage } from '../pages/data/data-page.tsx';
import { KeyPage } from '../pages/key/key-page.tsx';
import { NodesPage } from '../pages/nodes/nodes-page.tsx';
import { OverviewPage } from '../pages/overview/overview-page.tsx';
import { PlaygroundPage } from '../pages/playground/playground-page.tsx';

export interface PageEntry {
  readonly path: string;
  readonly title: string;
  readonly icon: LucideIcon;
  readonly component: ComponentType;
  isAllowed(permissions: Permissions): boolean;
  /** Completes the sentence "This page requires ...". */
  readonly requires: string;
}

type Requirement = Pick<PageEntry, 'isAllowed' | 'requires'>;

const inspect: Requirement = {
  isAllowed: ({ may }) => may('inspect'),
  requires: 'the inspect permission on all buckets',
};
const inspectKeys: Requirement = {
  isAllowed: ({ prefixes }) => prefixes('inspect').length + prefixes('read').length > 0,
  requires: 'the inspect or read permission on a bucket',
};
const read: Requirement = {
  isAllowed: ({ prefixes }) => prefixes('read').length > 0,
  requires: 'the read permission on a bucket',
};

export const playground: PageEntry = {
  path: '/playground',
  title: 'Playground',
  icon: FlaskConical,
  component: PlaygroundPage,
  isAllowed: ({ may }) => may('administer'),
  requires: 'the administer permission on all buckets',
};

export const pages: readonly PageEntry[] = [
  { path: '/overview', title: 'Overview', icon: Activity, component: OverviewPage, ...inspect },
  { path: '/nodes', title: 'Nodes', icon: Server, component: NodesPage, ...inspect },
  { path: '/data', title: 'Data', icon: Database, component: DataPage, ...read },
  { path: '/key', title: 'Key', icon: KeyRound, component: KeyPage, ...inspectKeys },
  { path: '/conflicts', title: 'Conflicts', icon: GitMerge, component: ConflictsPage, ...read },
  { path: '/cluster', title: 'Cluster', icon: Boxes, component: ClusterPage, ...inspect },
  ...(hasPlayground ? [playground] : []),
];
