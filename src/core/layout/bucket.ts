/** A bucket: the name before the key, and the settings for all keys in it. */

import type { ConsistencyLevel } from '../coordinator/consistency-level.ts';

/**
 * What an acknowledgement means for the disk. `sync-quorum`: every replica that counts has fsynced. `sync-one`: the
 * coordinating replica has. `buffered`: written, and survives the death of the process but not of the machine.
 */
export type Durability = 'buffered' | 'sync-one' | 'sync-quorum';

/**
 * What becomes of concurrent writes: kept side by side, or only the one with the greatest (written-at, dot). `linearizable`: there are none,
 * because all go through the leader of the key (core/linearizable).
 */
export type ConflictPolicy = 'siblings' | 'last-write-wins' | 'linearizable';

/** What a write without a context supersedes: what the coordinating replica holds, nothing, or it is refused if the key exists. */
export type BlindWrite = 'overwrite' | 'add-sibling' | 'reject';

/** Whether a write counts nodes that stand in for homes which are away (Dynamo's sloppy quorum), or homes only. */
export type Handoff = 'strict' | 'sloppy';

/**
 * Each entry describes one bucket. The bucket `default` always exists, so list it only to change its settings. Buckets don't inherit
 * settings from `default`. [Bucket types](docs/concepts/bucket-types.md) and [Consistency](docs/concepts/consistency.md) explain the
 * choices.
 */
export interface Bucket {
  /** The name of the bucket. Use 1 to 64 characters from `a-z`, `0-9`, `_`, `.` and `-`. */
  readonly name: string;
  /**
   * The bucket's replication factor (N). In a configuration file, it can't exceed `cluster.replication`.
   * @default the value of `cluster.replication`
   */
  readonly replication: number;
  /**
   * The consistency level of reads that don't specify one: `one`, `two`, `three`, `quorum`, `all`, `local-one`, `local-quorum` or
   * `each-quorum`.
   */
  readonly readLevel: ConsistencyLevel;
  /** The consistency level of writes that don't specify one. It can be any read level, or `any`. */
  readonly writeLevel: ConsistencyLevel;
  /**
   * What an acknowledged write guarantees. With `sync-quorum`, every replica that counts toward the level has synced it to disk. With
   * `sync-one`, the coordinating replica has. A `buffered` write survives a process crash but not a machine crash.
   */
  readonly durability: Durability;
  /** Whether fallback nodes count toward a write's consistency level. They count with `sloppy`, but not with `strict`. */
  readonly handoff: Handoff;
  /**
   * How the bucket handles concurrent writes. `siblings` keeps all of them. `last-write-wins` keeps the one with the latest timestamp and
   * silently discards the rest. [`linearizable`](docs/develop/linearizable.md) orders all writes and has its own consistency level.
   */
  readonly conflictPolicy: ConflictPolicy;
  /** What a write without a context does to an existing value: `overwrite`, `add-sibling` or `reject`. */
  readonly blindWrite: BlindWrite;
  /** The number of siblings at which the node starts to count and log the reads and writes of a key. */
  readonly siblingsWarn: number;
  /**
   * The maximum number of siblings. Kindred rejects a client write that would exceed it, but never a merge between replicas. It must be
   * at least `siblings_warn`.
   */
  readonly siblingsMax: number;
  /**
   * The TTL of puts that don't specify an expiry. Without it, values stay until they are deleted.
   * @default none
   */
  readonly ttlMs: number | undefined;
  /** The maximum size of a value, up to 1 MiB. */
  readonly valueBytesMax: number;
}
