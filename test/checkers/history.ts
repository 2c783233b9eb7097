/**
 * The input of every checker: a run as seen by the clients and the disk observer. The simulator and the chaos runs share this
 * format.
 *
 * Times are in milliseconds on a clock that all clients share. Every write has a unique value, so a value identifies its write.
 */

/** A dot as a string: `replica/epoch/counter`. */
export type DotName = string;

/** One entry per replica and epoch, covering all writes up to the counter. */
export type ClockEntries = readonly (readonly [replica: number, epoch: number, counter: number])[];

/** A decoded context token. */
export interface SeenContext {
  readonly clock: ClockEntries;
  /** Individual dots that the clock doesn't cover. */
  readonly dots: readonly DotName[];
}

export type HistoryLevel =
  | 'any'
  | 'one'
  | 'two'
  | 'three'
  | 'quorum'
  | 'all'
  | 'local-one'
  | 'local-quorum'
  | 'each-quorum';

/** One write request sent to one node. */
export interface WriteAttempt {
  readonly kind: 'write';
  /** A unique ID, assigned in the order in which attempts started. */
  readonly id: number;
  /** The logical write. Attempts with the same request ID share it. */
  readonly write: number;
  readonly client: string;
  readonly node: string;
  /** The node's region, if the cluster has regions. */
  readonly region?: string | undefined;
  readonly bucket: string;
  readonly key: string;
  readonly action: 'put' | 'delete' | 'touch';
  /** The put's unique value. `undefined` for a delete or a touch. */
  readonly value: string | undefined;
  readonly causality: 'context' | 'overwrite' | 'add-sibling' | 'reject';
  /** Set if the causality mode is `context`. */
  readonly context: SeenContext | undefined;
  readonly level: HistoryLevel;
  /** True if fallback nodes may count toward the level. */
  readonly sloppy?: boolean | undefined;
  readonly durability: 'buffered' | 'sync-one' | 'sync-quorum';
  /** In hexadecimal. */
  readonly requestId: string | undefined;
  readonly ttlMs: number | undefined;
  /** True if the request set `WriteOptions.retry`. */
  readonly isRetry?: boolean | undefined;
  /** Set if the outcome is that of a whole batch. The batch is `resent` if any of its items set `retry`. */
  readonly endedBatch?: 'new' | 'resent' | undefined;
  /** True if the outcome is that of a whole batch, and one of its items has no request ID. */
  readonly batchLacksId?: boolean | undefined;
  readonly invokedMs: number;
  /** Infinity if the client never got a response. */
  returnedMs: number;
  outcome: WriteOutcomeSeen;
}

/** The outcome of an attempt, as seen by the client. */
export type WriteOutcomeSeen =
  | {
      readonly kind: 'done';
      /** The new version, or the dot of a touch if its response reveals it. */
      readonly dot: DotName | undefined;
      readonly context: SeenContext;
      readonly acked: number;
      readonly synced: number;
      readonly hinted: number;
      /** True if the server recognized the request ID and created no new version. */
      readonly replayed: boolean;
      readonly coordinator: string;
      /** The version of the cluster map that placed the key, if reported. */
      readonly mapVersion?: number | undefined;
    }
  /** The server reported that the write was definitely not applied. */
  | { readonly kind: 'not-applied'; readonly code: number; readonly reason: number; readonly message: string }
  /** The server reported an unknown outcome, or the client got no response. */
  | {
      readonly kind: 'unknown';
      readonly code: number;
      readonly reason: number | undefined;
      readonly safeToRetry: boolean;
      readonly message: string;
    };

export interface ReadAttempt {
  readonly kind: 'read';
  readonly id: number;
  readonly client: string;
  /** Empty for the row of a scan, which may use several nodes. */
  readonly node: string;
  readonly region?: string | undefined;
  readonly bucket: string;
  readonly key: string;
  readonly level: HistoryLevel;
  /** The state that the response had to include. */
  readonly minContext: SeenContext | undefined;
  /** True for the verification reads after the faults end. */
  readonly final: boolean;
  readonly invokedMs: number;
  returnedMs: number;
  outcome: ReadOutcomeSeen;
}

export type ReadOutcomeSeen =
  | {
      readonly kind: 'done';
      readonly versions: readonly SeenVersion[];
      readonly context: SeenContext;
      readonly answered: number;
      readonly agreed: number;
      readonly repaired: boolean;
      readonly coordinator: string;
      readonly mapVersion?: number | undefined;
    }
  | {
      readonly kind: 'failed';
      readonly code: number;
      readonly reason: number | undefined;
      readonly message: string;
    };

/** One sibling in a response or a stored record. */
export interface SeenVersion {
  readonly dot: DotName;
  /** What the writer had seen, excluding this version's own dot. */
  readonly clock: ClockEntries;
  /** `undefined` for a deletion or an expired value. */
  readonly value: string | undefined;
  readonly writtenAtMicros: number;
  readonly expiresAtMicros: number | undefined;
}

export type Attempt = WriteAttempt | ReadAttempt;

/** A loss of acknowledged data on one replica. */
export interface MemoryLoss {
  readonly node: string;
  readonly atMs: number;
  /**
   * `everything`: the disk was wiped or replaced. `recent`: an old copy of the disk was restored. `records`: some records became
   * detectably corrupt. `unsynced`: a power failure destroyed data that was not fsynced.
   */
  readonly lost: 'everything' | 'recent' | 'records' | 'unsynced';
  /** The affected keys, as `bucket/key`. If absent, any key may be affected. */
  readonly keys?: ReadonlySet<string> | undefined;
}

/** One replica's state for a key at the end of the run. */
export interface ReplicaState {
  readonly node: string;
  /** The stored record in hexadecimal, `undefined` if there is none, or `corrupt` if its checksum fails. */
  readonly record: string | undefined | 'corrupt';
  /** The record's versions. Empty if there is no record. */
  readonly versions: readonly SeenVersion[];
  readonly clock: ClockEntries;
  /** The CRDT value, represented as an extra version. Checkers of versions ignore it. */
  readonly merged?: SeenVersion | undefined;
  /** True for a tombstone so old that anti-entropy treats it as absent. */
  readonly isAged?: boolean | undefined;
}

/**
 * A stored record in which every version is a deletion or has a TTL. Once it has been dead for the grace period, replicas may
 * collect it (docs/internals/anti-entropy.md) and forget what it superseded.
 */
export interface MortalRecord {
  readonly dots: readonly DotName[];
  readonly clock: ClockEntries;
  /** The earliest time at which the record has been dead for the grace period, according to the fastest clock. */
  readonly agedMs: number;
  /** The earliest time at which the record may be collected, according to the fastest clock. */
  readonly mayGoMs: number;
}

/** A version that the simulator's observer saw on a disk at any time, even if no client saw it. */
export interface WitnessedVersion extends SeenVersion {
  readonly bucket: string;
  readonly key: string;
  /** The node that stored it first. */
  readonly node: string;
  readonly atMs: number;
  /** Another node that stored it later. */
  readonly alsoStoredBy?: string | undefined;
  /**
   * The versions in compacted epochs that this version replaced on its coordinating replica. Absent if that replica never stored
   * it.
   */
  readonly replaced?: readonly DotName[] | undefined;
  readonly requestId: string | undefined;
  /** A CRC-32 of the value and expiry time, which distinguishes two versions with the same dot. */
  readonly fingerprint: number;
}

/** A key's replicas in each region, and the period in which requests had to meet their level among them. */
export interface KeyPlacement {
  /** A region without copies has no entry. */
  readonly replicas: Readonly<Record<string, readonly string[]>>;
  readonly fromMs: number;
  readonly untilMs: number;
}

/** The history of one key. Keys are checked independently, because no guarantee spans keys. */
export interface KeyHistory {
  readonly bucket: string;
  readonly key: string;
  readonly conflictPolicy: 'siblings' | 'last-write-wins';
  /** The key's replicas, in preference order. */
  readonly currentReplicas: readonly string[];
  /** Other nodes that were, or were about to become, replicas during membership changes. */
  readonly formerReplicas?: readonly string[] | undefined;
  /** The lowest replication factor during the run. Absent if it never changed. */
  readonly replicasLeast?: number | undefined;
  /** Every placement of the key, oldest first. Absent if the cluster has no regions. */
  readonly placements?: readonly KeyPlacement[] | undefined;
  /** Sorted by ID. */
  readonly attempts: readonly Attempt[];
  /** Every version that any replica stored, including conflicting versions with one dot. Empty without an observer. */
  readonly witnessed: readonly WitnessedVersion[];
  /** The final state of each replica. Empty if the disks could not be inspected. */
  readonly replicas: readonly ReplicaState[];
  /** Records that may have been collected. Absent if the grace period is longer than the run. */
  readonly mortal?: readonly MortalRecord[] | undefined;
  /** Until this time, a node of the previous release may have responded. */
  readonly upgradedMs?: number | undefined;
}

export interface RunHistory {
  readonly keys: readonly KeyHistory[];
  readonly memoryLosses: readonly MemoryLoss[];
  /** The actual losses, while `despiteLosses` repeats a check without them. A rule may use them only to count an exemption, or to explain an error. */
  readonly ignoredLosses?: readonly MemoryLoss[] | undefined;
  /** When the faults ended. Final reads start after this time. */
  readonly healedMs: number;
  readonly endedMs: number;
  /** True if an observer saw every disk, so `witnessed` is complete. */
  readonly omniscient: boolean;
  /** The error bounds of the wall clocks. If absent, TTLs are not checked. */
  readonly wallClocks?: WallClocks | undefined;
}

export interface WallClocks {
  /** The true time when the clients' clock reads 0, in microseconds since 1970. */
  readonly microsAtZero: number;
  /** The largest error of any clock, including jumps, drift and stalls. */
  readonly errorMsMax: number;
  /** The largest error after the faults ended. */
  readonly errorMsAfterHeal: number;
  readonly majority: ClockMajority;
}

export interface ClockMajority {
  /** The largest error of the time that a majority of the clocks gives a node. */
  readonly errorMs: number;
  /** The periods in which no majority could overrule a node's clock, with the largest error of that clock. */
  readonly lapses: readonly { readonly fromMs: number; readonly untilMs: number; readonly errorMs: number }[];
}

/** A violation of a guarantee. */
export interface Violation {
  /** The checker's name, which is also its file name. */
  readonly checker: string;
  /** A human-readable description that includes the attempt IDs. */
  readonly message: string;
  readonly bucket: string;
  readonly key: string;
  /** The IDs of the attempts that prove the violation. */
  readonly attempts: readonly number[];
  /** When the violation became visible. */
  readonly atMs: number;
}

/** A pure function that checks one guarantee. */
export type Checker = (key: KeyHistory, run: RunHistory) => readonly Violation[];

/** The counter of a compacted entry, which covers its epoch and all earlier epochs of the replica. */
export const allWrites: number = 2 ** 53 - 1;

export function clockCovers(clock: ClockEntries, dot: DotName): boolean {
  const [replica, epoch, counter] = dot.split('/').map(Number) as [number, number, number];
  return clock.some(
    (entry) =>
      entry[0] === replica &&
      ((entry[1] === epoch && entry[2] >= counter) || (entry[1] > epoch && entry[2] === allWrites)),
  );
}

export function seenCovers(context: SeenContext, dot: DotName): boolean {
  return clockCovers(context.clock, dot) || context.dots.includes(dot);
}
