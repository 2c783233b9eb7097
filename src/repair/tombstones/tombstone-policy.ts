/**
 * Applies core/repair/tombstone.ts to single records, for reads, listings and collection. It knows when a tombstone arrived (from
 * the index), what it was compared with (from the log), and who owns its key. It follows every write of a record in one piece
 * with the write, so that the index entry is queued before the record.
 */

import { equalBytes, mapKeyOf } from '../../core/bytes.ts';
import type { Actor, HybridClock } from '../../core/causality/clocks.ts';
import { decodeRecord, decodeRecordClock } from '../../core/causality/record-codec.ts';
import type { ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import { isSettled as isActorSettled } from '../../core/cluster-map/settled-stores.ts';
import { type NodeId, type PartitionId, storeOf } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { stableOwnerClass } from '../../core/layout/owner-class.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { hasSameOwners } from '../../core/layout/same-owners.ts';
import { partitionOf, tokenOf } from '../../core/layout/token.ts';
import { isLinearizableRecord, mayGo } from '../../core/linearizable/linearizable-record-codec.ts';
import { isHintOutdated } from '../../core/repair/hint.ts';
import {
  deathOfEncoded,
  isAged,
  isCollectable,
  isDeletable,
  isSettled,
  outlivesCollected,
  type TombstoneRules,
  type TombstoneTimes,
} from '../../core/repair/tombstone.ts';
import { crc32 } from '../../env/crc32.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import type { IdentityStore } from '../../storage/stores/identity-store.ts';
import type { Collected, TombstoneStore } from '../../storage/stores/tombstone-store.ts';
import type { ExchangeLog, ReplicasCompared } from '../anti-entropy/exchange-log.ts';

export interface TombstonePolicyDependencies {
  readonly layout: Pick<
    ClusterLayout,
    'self' | 'map' | 'step' | 'buckets' | 'hash64' | 'partitions' | 'placementFor'
  >;
  readonly identity: Pick<IdentityStore, 'replicaId' | 'bornMark'>;
  readonly index: Pick<TombstoneStore, 'put' | 'remove' | 'arrivedAtMs' | 'collected'>;
  readonly exchanges: Pick<ExchangeLog, 'of' | 'mayBeElsewhere' | 'isElsewhere' | 'ownersChanged'>;
  readonly replica: { isPending(recordKey: Uint8Array): boolean };
  readonly clock: Pick<HybridClock, 'now'>;
  /** Running time of this node's store. */
  readonly runningMs: () => number;
  /** Called with background errors of the store. The store's own listeners stop the node. */
  readonly onError: (error: unknown) => void;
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
  readonly #graceMs: number;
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

  constructor(dependencies: TombstonePolicyDependencies, graceMs: number) {
    this.#deps = dependencies;
    this.#graceMs = graceMs;
    this.#bucketNames = new Set(dependencies.layout.buckets.keys());
  }

  /** Must be called for each new cluster map before the node serves any request under it. */
  layoutChanged(map: ClusterMap, before: ClusterMap): void {
    const { layout, exchanges, runningMs } = this.#deps;
    const { buckets } = layout;
    const nowMs = runningMs();
    // Only new owners reset the exchanges. Otherwise a cluster that gets a new bucket every day would never collect a tombstone.
    if (!hasSameOwners(map, before)) {
      exchanges.ownersChanged();
      this.#ownersSinceMs = nowMs;
    }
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
    const { index, onError } = this.#deps;
    if (after === undefined) {
      // Queued before the record, because a record without an entry counts as just arrived.
      index.remove(partition, recordKey).catch(onError);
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
    if (this.#areOwnersChanging) return false;
    const death = deathOfEncoded(record);
    const rules = this.#rules();
    if (death === undefined || !isAged(death, rules)) return false;
    const place = this.#place(recordKey);
    return place !== undefined && isSettled(death, this.#times(place, digest64(record)), rules);
  }

  /** Whether reads have to answer the record as absent: see `isCollectable` in core. */
  isCollectable(place: CheckedPlace, record: Uint8Array): boolean {
    if (this.#areOwnersChanging) return false;
    const death = deathOfEncoded(record);
    const rules = this.#rules();
    if (death === undefined || !isAged(death, rules)) return false;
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
    if (this.#areOwnersChanging) return false;
    const { arrivedAtMs, deletableBeforeMs } = this.#times(place, digest64(record));
    return arrivedAtMs !== undefined && deletableBeforeMs !== undefined && arrivedAtMs < deletableBeforeMs;
  }

  /**
   * For how long this store has held the newest record of a key that expires, in running time. The result is never too large.
   * Throws EngineError.
   */
  ageMs({ recordKey, partition }: Omit<CheckedPlace, 'bucket'>, record: Uint8Array): number {
    const { index, runningMs } = this.#deps;
    const arrivedAtMs =
      this.#arriving.get(mapKeyOf(recordKey))?.lastMs ??
      index.arrivedAtMs(partition, recordKey, digest64(record));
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
    if (this.#areOwnersChanging || !isAged(death, rules)) return { kind: 'waiting', overdue: false };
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

  /** Whether this node must reject a hint: see `isHintOutdated` in core. Throws MalformedError for an invalid record. */
  isHintOutdated(place: HintedPlace, record: Uint8Array, receiverMark: number): boolean {
    const { index, identity } = this.#deps;
    const collected = index.collected(place.partition);
    const marks = { receiverMark, collectedMark: collected.mark, bornMark: identity.bornMark };
    return isHintOutdated(marks, () => this.outlives(place, record, collected));
  }

  /**
   * Whether a late hint may be taken although `collected` was collected here: see `outlivesCollected` in core. Tombstones that
   * name a member which is not a home of the key may stay (`#isKnownElsewhere`). Throws MalformedError for bytes that are not a
   * record.
   */
  outlives(place: HintedPlace, record: Uint8Array, { diedMicros }: Collected): boolean {
    const replicas = this.#otherReplicasOf(place);
    const { exchanges, layout } = this.#deps;
    const isElsewhere = (coordinatingReplica: Actor): boolean =>
      !this.#isOwn(coordinatingReplica.replica) &&
      exchanges.isElsewhere(coordinatingReplica.replica, replicas) &&
      !isActorSettled(layout.map.settled, coordinatingReplica);
    return outlivesCollected(
      decodeRecord(record, crc32),
      diedMicros,
      place.bucket.conflictPolicy,
      isElsewhere,
    );
  }

  /** What has been compared of a partition, for collection, which checks many of its keys. */
  comparedOf(place: CheckedPlace): ReplicasCompared {
    return this.#deps.exchanges.of(stableOwnerClass(place.bucket.replication), this.#otherReplicasOf(place));
  }

  /** During a membership change, nodes other than the replicas may hold a key, so nothing may be collected. */
  get #areOwnersChanging(): boolean {
    return this.#deps.layout.step !== undefined;
  }

  #arrived(partition: PartitionId, recordKey: Uint8Array, digest: Uint8Array): void {
    const { index, runningMs, onError } = this.#deps;
    const atMs = runningMs();
    if (this.#arriving.size >= this.#checkAt) this.#dropStored();
    const name = mapKeyOf(recordKey);
    // Keeps the earlier time if two changes are on their way. With the later time, a comparison could begin before the first one
    // is on the disk.
    const arriving = this.#arriving.get(name);
    if (arriving === undefined) this.#arriving.set(name, { recordKey, atMs, lastMs: atMs });
    else arriving.lastMs = atMs;
    index.put({ partition, recordKey, arrivedAtMs: atMs, digest }).catch(onError);
  }

  #dropStored(): void {
    for (const [name, { recordKey }] of this.#arriving) {
      if (!this.#deps.replica.isPending(recordKey)) this.#arriving.delete(name);
    }
    // Behind a slow disk all of them may be left. Looking them up again for each further one would stop the node.
    this.#checkAt = Math.max(arrivingMin, 2 * this.#arriving.size);
  }

  /**
   * Whether the record has superseded a write that another store has made and may still keep where nobody has seen it. Then
   * nobody may forget that it was superseded. Writes at ANY leave such dots when no home could be reached. The dots of former
   * homes look the same until the change of owners has ended.
   */
  #isKnownElsewhere(place: CheckedPlace, record: Uint8Array): boolean {
    const { exchanges, layout } = this.#deps;
    const replicas = this.#otherReplicasOf(place);
    return decodeRecordClock(record, crc32).some(
      (dot) =>
        !this.#isOwn(dot.replica) &&
        exchanges.mayBeElsewhere(dot.replica, replicas) &&
        !isActorSettled(layout.map.settled, dot),
    );
  }

  #isOwn(replica: number): boolean {
    return storeOf(replica) === storeOf(this.#deps.identity.replicaId);
  }

  #rules(): TombstoneRules {
    const { clock, runningMs } = this.#deps;
    return { graceMs: this.#graceMs, nowMicros: clock.now, nowMs: runningMs() };
  }

  #times(place: CheckedPlace, digest: Uint8Array): TombstoneTimes & ReplicasCompared {
    const { partition, recordKey } = place;
    const arrivedAtMs = this.#deps.index.arrivedAtMs(partition, recordKey, digest);
    // The entry was lost, or the store is of an earlier release. From now on the time of arrival is known.
    if (arrivedAtMs === undefined && !this.#arriving.has(mapKeyOf(recordKey))) {
      this.#arrived(partition, recordKey.slice(), digest);
    }
    const compared = this.comparedOf(place);
    return { arrivedAtMs: arrivedAtMs && Math.max(arrivedAtMs, this.#bucketSince(recordKey)), ...compared };
  }

  /** What an earlier bucket with this name has left was not compared before the new bucket existed. */
  #bucketSince(recordKey: Uint8Array): number {
    if (this.#bucketSinceMs.size === 0) return 0;
    return this.#bucketSinceMs.get(bucketNameOf(recordKey)) ?? 0;
  }

  #place(recordKey: Uint8Array): CheckedPlace | undefined {
    const { buckets, hash64, partitions } = this.#deps.layout;
    const bucket = buckets.get(bucketNameOf(recordKey));
    if (bucket === undefined) return undefined;
    const partition = partitionOf(tokenOf(hash64, recordKey), partitions);
    return { recordKey, partition, bucket };
  }

  #otherReplicasOf({ partition, bucket }: CheckedPlace): readonly NodeId[] {
    const { placementFor, self } = this.#deps.layout;
    const replicas = placementFor(stableOwnerClass(bucket.replication)).homes(partition);
    // For each partition this is the same array until the map changes.
    let others = this.#otherReplicas.get(replicas);
    if (others === undefined) {
      others = replicas.filter((replica) => replica !== self.id);
      this.#otherReplicas.set(replicas, others);
    }
    return others;
  }
}

/** A sixteenth of the grace. */
function aheadMicros({ graceMs }: TombstoneRules): number {
  return Math.ceil(graceMs / 16) * 1_000;
}
