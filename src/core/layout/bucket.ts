import type { ConsistencyLevel } from '../consistency-level.ts';

export type Durability = 'buffered' | 'sync-one' | 'sync-quorum';

export type ConflictPolicy = 'siblings' | 'last-write-wins' | 'linearizable';

export type BlindWrite = 'overwrite' | 'add-sibling' | 'reject';

export type Handoff = 'strict' | 'sloppy';

/** A bucket's settings. The fields and their values are documented under `buckets` in src/config/settings.ts. */
export interface Bucket {
  readonly name: string;
  readonly replication: number;
  /** Present if and only if the cluster has regions. See `regions.ts`. */
  readonly copies?: Readonly<Record<string, number>> | undefined;
  readonly leaderRegion?: string | undefined;
  /**
   * The bucket's owner class, which is present if and only if the cluster has regions. Kindred assigns it
   * (`region-classes.ts`), and users can't configure it.
   */
  readonly ownerClass?: number | undefined;
  readonly readLevel: ConsistencyLevel;
  readonly writeLevel: ConsistencyLevel;
  readonly durability: Durability;
  readonly handoff: Handoff;
  readonly conflictPolicy: ConflictPolicy;
  readonly blindWrite: BlindWrite;
  readonly siblingsWarn: number;
  readonly siblingsMax: number;
  readonly ttlMs: number | undefined;
  readonly valueBytesMax: number;
  readonly history?: number | undefined;
  readonly historyMs?: number | undefined;
  /** The cluster's time from which the history is complete, if the settings have changed. Kindred assigns it (`sinceAfter`). */
  readonly historySince?: number | undefined;
}
