/**
 * Applies core/repair/tombstone.ts to single records, for reads, listings and collection. It knows when a tombstone arrived (from
 * the index), what it was compared with (from the log), and who owns its key. It follows every write of a record in one piece
 * with the write, so that the index entry is queued before the record.
 */

import { equalBytes, mapKeyOf } from '../../core/bytes.ts';
import type { Actor } from '../../core/causality/clocks.ts';
import { decodeRecord, decodeRecordClock } from '../../core/causality/record-codec.ts';
import { type NodeId, type PartitionId, storeOf } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import type { Placement } from '../../core/layout/placement.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { type Hash64, partitionOf, tokenOf } from '../../core/layout/token.ts';
import { isLinearizableRecord, mayGo } from '../../core/linearizable/linearizable-record-codec.ts';
import {
  type Death,
  deathOfEncoded,
  isCollectable,
  isDeletable,
  isSettled,
  outlivesCollected,
  type TombstoneRules,
  type TombstoneTimes,
} from '../../core/repair/tombstone.ts';
import { crc32 } from '../../env/crc32.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { Collected, TombstoneStore } from '../../storage/stores/tombstone-store.ts';
import type { ExchangeLog, ReplicasCompared } from '../anti-entropy/exchange-log.ts';

export interface TombstonePolicyDependencies {
  readonly self: NodeId;
  readonly hash64: Hash64;
  readonly buckets: ReadonlyMap<string, Pick<Bucket, 'replication'>>;
  readonly placementFor: (replication: number) => Placement;
  /** Whether owners are changing. Then nodes other than the homes may hold a key, and nothing about it may be forgotten. */
  readonly ownersChange: () => boolean;
  readonly store: Pick<TombstoneStore, 'put' | 'remove' | 'arrivedAtMs'>;
  readonly log: Pick<ExchangeLog, 'of' | 'mayBeElsewhere' | 'isElsewhere'>;
  /** Whether the actor's store keeps no write of this actor that nobody else has seen: see `SettledStore`. */
  readonly isSettled: (actor: Actor) => boolean;
  /** This store's id. */
  readonly replicaId: number;
  /** Running time of this node's store. */
  readonly runningMs: () => number;
  /** The hybrid clock. */
  readonly hybridMicros: () => number;
  /** Whether a change of the record is on its way to the disk. */
  readonly isPending: (recordKey: Uint8Array) => boolean;
  /** Called with background errors of the store. The store's own listeners stop the node. */
  readonly onError: (error: unknown) => void;
}

export interface TombstonePolicyOptions {
  /** The number of partitions. */
  readonly partitions: number;
  /** See `tombstones.grace_ms`. */
  readonly graceMs: number;
}

/** Where a record belongs. */
export interface CheckedPlace {
  readonly recordKey: Uint8Array;
  readonly partition: PartitionId;
  readonly bucket: { readonly replication: number };
}

/** Where the record of a hint belongs. */
export interface HintedPlace extends CheckedPlace {
  readonly bucket: Pick<Bucket, 'replication' | 'conflictPolicy'>;
}

/** What collection has to know of one record. */
export type TombstoneState =
  /** One of its versions lives for ever, or for a long time. There is nothing to collect. */
  | { readonly kind: 'alive' }
  /**
   * The record may be collected one day, or has to stay. `overdue`: it has been here for twice the grace under these owners, and
   * one of its other homes has not been compared with since it came.
   */
  | { readonly kind: 'waiting'; readonly overdue: boolean }
  | { readonly kind: 'collectable' }
  /** `collected`: what `TombstoneStore.raiseCollected` has to be told first. */
  | { readonly kind: 'deletable'; readonly collected: Collected };

/** The arrivals that may still be on their way to the disk are checked at a comparison, and not before there are this many. */
const arrivingMin = 4_096;

export class TombstonePolicy {
  readonly #deps: TombstonePolicyDependencies;
  readonly #options: TombstonePolicyOptions;
  /** Tombstones that were on their way to the disk at the last check, and when their first and last changes arrived. */
  readonly #arriving = new Map<
    string,
    { readonly recordKey: Uint8Array; readonly atMs: number; lastMs: number }
  >();
  /** The number of them at which they are checked again. */
  #checkAt = arrivingMin;
  readonly #otherReplicas = new WeakMap<readonly NodeId[], readonly NodeId[]>();
  /** Running time since when keys have had their present owners. */
  #ownersSinceMs = 0;
  #bucketNames: ReadonlySet<string>;
  /** Running time since when a bucket has existed, for buckets that were created while this process ran. */
  readonly #bucketSinceMs = new Map<string, number>();

  constructor(dependencies: TombstonePolicyDependencies, options: TombstonePolicyOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.#bucketNames = new Set(dependencies.buckets.keys());
  }

  /** Follows a new cluster map. `areOwnersNew`: keys may have other owners now, and none of them has been compared with yet. */
  layoutChanged({ areOwnersNew }: { readonly areOwnersNew: boolean }): void {
    const { buckets, runningMs } = this.#deps;
    const nowMs = runningMs();
    if (areOwnersNew) this.#ownersSinceMs = nowMs;
    for (const name of buckets.keys()) if (!this.#bucketNames.has(name)) this.#bucketSinceMs.set(name, nowMs);
    this.#bucketNames = new Set(buckets.keys());
  }

  /**
   * Follows a change of a record, before the change is queued for the disk and in one piece with that. If the same bytes are
   * written again, they keep their time of arrival.
   */
  changed(
    { recordKey, partition }: Pick<CheckedPlace, 'recordKey' | 'partition'>,
    before: Uint8Array | 'damaged' | undefined,
    after: Uint8Array | undefined,
  ): void {
    const { store, onError } = this.#deps;
    if (after === undefined) {
      // Queued before the record, because a record without an entry counts as just arrived.
      store.remove(partition, recordKey).catch(onError);
      return;
    }
    if (isLinearizableRecord(after) ? !mayGo(after) : deathOfEncoded(after) === undefined) return;
    if (before instanceof Uint8Array && equalBytes(before, after)) return;
    this.#arrived(partition, recordKey, digest64(after));
  }

  /**
   * The start time for a comparison that begins now, in running time. Everything that arrived before it is on the disk, from
   * which listings are read. Never later than now.
   */
  exchangeStart(): number {
    this.#dropStored();
    let startMs = this.#deps.runningMs();
    for (const { atMs } of this.#arriving.values()) if (atMs < startMs) startMs = atMs;
    return startMs;
  }

  /**
   * Whether a listing has to leave the record out. That is the case if it consists only of deletions and expired values, has been
   * dead for longer than the grace, and is known to be at every other home. Then a replica that has collected it and one that has
   * not look equal.
   */
  isAged(recordKey: Uint8Array, record: Uint8Array): boolean {
    if (this.#deps.ownersChange()) return false;
    const death = deathOfEncoded(record);
    const rules = this.#rules();
    if (death === undefined || !isOldEnough(death, rules)) return false;
    const place = this.#place(recordKey);
    return place !== undefined && isSettled(death, this.#times(place, digest64(record)), rules);
  }

  /** Whether reads have to answer the record as absent: see `isCollectable` in core. */
  isCollectable(place: CheckedPlace, record: Uint8Array): boolean {
    if (this.#deps.ownersChange()) return false;
    const death = deathOfEncoded(record);
    const rules = this.#rules();
    if (death === undefined || !isOldEnough(death, rules)) return false;
    return (
      isCollectable(death, this.#times(place, digest64(record)), rules) &&
      !this.#isKnownElsewhere(place, record)
    );
  }

  /**
   * Whether the leader of a linearizable key may have its deletion forgotten, as far as this node knows. That requires that all
   * other homes have held the record for long, and that none of them accepts an older store.
   */
  isForgettable(place: CheckedPlace, record: Uint8Array): boolean {
    if (this.#deps.ownersChange()) return false;
    const { arrivedAtMs, deletableBeforeMs } = this.#times(place, digest64(record));
    return arrivedAtMs !== undefined && deletableBeforeMs !== undefined && arrivedAtMs < deletableBeforeMs;
  }

  /**
   * For how long this store has held the newest record of a key that expires, in running time. The result is never too large.
   * Throws EngineError.
   */
  ageMs({ recordKey, partition }: Omit<CheckedPlace, 'bucket'>, record: Uint8Array): number {
    const { store, runningMs } = this.#deps;
    const arrivedAtMs =
      this.#arriving.get(mapKeyOf(recordKey))?.lastMs ??
      store.arrivedAtMs(partition, recordKey, digest64(record));
    // Running time is rounded down, so the record may have arrived up to a millisecond later.
    if (arrivedAtMs !== undefined) return Math.max(0, runningMs() - arrivedAtMs - 1);
    this.#arrived(partition, recordKey.slice(), digest64(record));
    return 0;
  }

  /** What collection may do with the record. */
  stateOf(place: CheckedPlace, record: Uint8Array): TombstoneState {
    const death = deathOfEncoded(record);
    if (death === undefined) return { kind: 'alive' };
    const rules = this.#rules();
    if (this.#deps.ownersChange() || !isOldEnough(death, rules)) return { kind: 'waiting', overdue: false };
    const times = this.#times(place, digest64(record));
    if (this.#isKnownElsewhere(place, record)) return { kind: 'waiting', overdue: false };
    if (isDeletable(death, times, rules)) {
      // Ahead by a part of the grace, so that it is not stored for every deletion.
      const diedMicros = Math.ceil(death.deadSinceMicros / aheadMicros(rules) + 1) * aheadMicros(rules);
      return { kind: 'deletable', collected: { mark: times.collectedMark, diedMicros } };
    }
    if (isCollectable(death, times, rules)) return { kind: 'collectable' };
    const { arrivedAtMs = rules.nowMs, confirmedBeforeMs } = times;
    const isConfirmed = confirmedBeforeMs !== undefined && arrivedAtMs < confirmedBeforeMs;
    const waitedMs = rules.nowMs - Math.max(arrivedAtMs, this.#ownersSinceMs);
    return { kind: 'waiting', overdue: !isConfirmed && waitedMs > 2 * rules.graceMs };
  }

  /**
   * Whether a late hint may be taken although `collected` was collected here: see `outlivesCollected` in core. Tombstones that
   * name a member which is not a home of the key may stay (`#isKnownElsewhere`). Throws MalformedError for bytes that are not a
   * record.
   */
  outlives({ partition, bucket }: HintedPlace, record: Uint8Array, { diedMicros }: Collected): boolean {
    const replicas = this.#otherReplicasOf(partition, bucket.replication);
    const { log, isSettled } = this.#deps;
    const isElsewhere = (coordinatingReplica: Actor): boolean =>
      !this.#isOwn(coordinatingReplica.replica) &&
      log.isElsewhere(coordinatingReplica.replica, replicas) &&
      !isSettled(coordinatingReplica);
    return outlivesCollected(decodeRecord(record, crc32), diedMicros, bucket.conflictPolicy, isElsewhere);
  }

  /** What has been compared of a partition, for collection, which checks many of its keys. */
  comparedOf(partition: PartitionId, replication: number): ReplicasCompared {
    return this.#deps.log.of(replication, this.#otherReplicasOf(partition, replication));
  }

  #arrived(partition: PartitionId, recordKey: Uint8Array, digest: Uint8Array): void {
    const { store, runningMs, onError } = this.#deps;
    const atMs = runningMs();
    if (this.#arriving.size >= this.#checkAt) this.#dropStored();
    const name = mapKeyOf(recordKey);
    // Keeps the earlier time if two changes are on their way. With the later time, a comparison could begin before the first one
    // is on the disk.
    const arriving = this.#arriving.get(name);
    if (arriving === undefined) this.#arriving.set(name, { recordKey, atMs, lastMs: atMs });
    else arriving.lastMs = atMs;
    store.put({ partition, recordKey, arrivedAtMs: atMs, digest }).catch(onError);
  }

  #dropStored(): void {
    for (const [name, { recordKey }] of this.#arriving) {
      if (!this.#deps.isPending(recordKey)) this.#arriving.delete(name);
    }
    // Behind a slow disk all of them may be left. Looking them up again for each further one would stop the node.
    this.#checkAt = Math.max(arrivingMin, 2 * this.#arriving.size);
  }

  /**
   * Whether the record has superseded a write that another store has made and may still keep where nobody has seen it. Then
   * nobody may forget that it was superseded. Writes at ANY leave such dots when no home could be reached. The dots of former
   * homes look the same until the change of owners has ended.
   */
  #isKnownElsewhere({ partition, bucket }: CheckedPlace, record: Uint8Array): boolean {
    const { log, isSettled } = this.#deps;
    const replicas = this.#otherReplicasOf(partition, bucket.replication);
    return decodeRecordClock(record, crc32).some(
      (dot) => !this.#isOwn(dot.replica) && log.mayBeElsewhere(dot.replica, replicas) && !isSettled(dot),
    );
  }

  #isOwn(replica: number): boolean {
    return storeOf(replica) === storeOf(this.#deps.replicaId);
  }

  #rules(): TombstoneRules {
    const { hybridMicros, runningMs } = this.#deps;
    return { graceMs: this.#options.graceMs, nowMicros: hybridMicros(), nowMs: runningMs() };
  }

  #times(place: CheckedPlace, digest: Uint8Array): TombstoneTimes & ReplicasCompared {
    const { partition, recordKey, bucket } = place;
    const arrivedAtMs = this.#deps.store.arrivedAtMs(partition, recordKey, digest);
    // The entry was lost, or the store is of an earlier release. From now on the time of arrival is known.
    if (arrivedAtMs === undefined && !this.#arriving.has(mapKeyOf(recordKey))) {
      this.#arrived(partition, recordKey.slice(), digest);
    }
    const compared = this.comparedOf(partition, bucket.replication);
    return { arrivedAtMs: arrivedAtMs && Math.max(arrivedAtMs, this.#bucketSince(recordKey)), ...compared };
  }

  /** What an earlier bucket with this name has left was not compared before the new bucket existed. */
  #bucketSince(recordKey: Uint8Array): number {
    if (this.#bucketSinceMs.size === 0) return 0;
    return this.#bucketSinceMs.get(bucketNameOf(recordKey)) ?? 0;
  }

  #place(recordKey: Uint8Array): CheckedPlace | undefined {
    const bucket = this.#deps.buckets.get(bucketNameOf(recordKey));
    if (bucket === undefined) return undefined;
    const partition = partitionOf(tokenOf(this.#deps.hash64, recordKey), this.#options.partitions);
    return { recordKey, partition, bucket };
  }

  #otherReplicasOf(partition: PartitionId, replication: number): readonly NodeId[] {
    const { placementFor, self } = this.#deps;
    const replicas = placementFor(replication).homes(partition);
    // For each partition this is the same array until the map changes.
    let others = this.#otherReplicas.get(replicas);
    if (others === undefined) {
      others = replicas.filter((replica) => replica !== self);
      this.#otherReplicas.set(replicas, others);
    }
    return others;
  }
}

/** A sixteenth of the grace. */
function aheadMicros({ graceMs }: TombstoneRules): number {
  return Math.ceil(graceMs / 16) * 1_000;
}

/** Checked first, because most tombstones that are read are young. */
function isOldEnough({ deadSinceMicros }: Death, { nowMicros, graceMs }: TombstoneRules): boolean {
  return nowMicros - deadSinceMicros > graceMs * 1_000;
}
