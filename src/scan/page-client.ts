/** The homes of partitions, as a scan asks them: this node, or another one. */

import type { ReplicaFailureReason } from '../core/coordinator/failure.ts';
import type { PageRequest, PagesRequest, PartitionPage } from './partition-pages.ts';

export type PageResponse = { readonly kind: 'page'; readonly page: PartitionPage } | FailedPage;

export interface FailedPage {
  readonly kind: 'failed';
  readonly reason: ReplicaFailureReason;
  /** The replica runs release 0.1.0, which has no scans. */
  readonly isUnsupported?: boolean;
}

/** A home of a partition. `placedBy`: the number of the cluster map that makes it one. */
export interface PageClient {
  read(request: PageRequest, placedBy: number): Promise<PageResponse>;
}

/** Pages of the first partitions that were requested: at least one. */
export type PagesResponse = { readonly kind: 'pages'; readonly pages: readonly PartitionPage[] } | FailedPage;

/** A home of several partitions. */
export interface PagesClient {
  read(request: PagesRequest, placedBy: number): Promise<PagesResponse>;
}
