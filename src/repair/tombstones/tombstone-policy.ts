/**
 * Applies the rules in repair/core/tombstone.ts to individual records, for reads, listings and collection. It combines a
 * tombstone's arrival time from the index with the exchange log and the key's replicas.
 */

import type { NodeContext } from '../../context/node-context.ts';
import { equalBytes } from '../../core/bytes.ts';
import type { Actor, HybridClock } from '../../core/causality/clocks.ts';
import { decodeRecord, decodeRecordClock } from '../../core/causality/record-codec.ts';
import { deathOfEncoded } from '../../core/causality/record-death.ts';
import { isSettled as isActorSettled } from '../../core/cluster-map/settled-stores.ts';
import { hasRecentEntries } from '../../core/history/history-limits.ts';
import { type NodeId, type PartitionId, storeOf } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { stableClassOf } from '../../core/layout/owner-class.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../core/layout/token.ts';
import { keepsAge } from '../../core/linearizable/expiry.ts';
import {
  decodeLinearizableRecord,
  isLinearizableRecord,
  mayGo,
} from '../../core/linearizable/linearizable-record-codec.ts';
import { historyOfEncoded } from '../../core/linearizable/shown-record.ts';
import { crc32 } from '../../env/crc32.ts';
import { nameOf } from '../../env/key-name.ts';
import { digest64 } from '../../env/xxhash.ts';
import type { IdentityStore } from '../../storage/stores/identity-store.ts';
import type { Arrival, Collected, TombstoneStore } from '../../storage/stores/tombstone-store.ts';
import type { ExchangeLog, ExchangeLogDependencies, ReplicasCompared } from '../anti-entropy/exchange-log.ts';
import { isHintOutdated } from '../core/hint.ts';
import { SteadyClock } from '../core/steady-clock.ts';
import {
  hasLivedOut,
  isAged,
  isCollectable,
  isDeletable,
  isSettled,
  outlivesCollected,
  type TombstoneRules,
  type TombstoneTimes,
} from '../core/tombstone.ts';
import type { StrandedWrites } from './stranded-writes.ts';

export interface TombstonePolicyDependencies
  extends Pick<NodeContext, 'layout'>,
    Pick<ExchangeLogDependencies, 'runningMs' | 'onError'> {
  readonly identity: Pick<IdentityStore, 'replicaId' | 'bornMark'>;
  readonly index: Pick<TombstoneStore, 'put' | 'remove' | 'arrivalOf' | 'collected'>;
  readonly exchanges: Pick<
    ExchangeLog,
    'of' | 'mayBeElsewhere' | 'isElsewhere' | 'ownersSinceMs' | 'bucketsSinceMs'
  >;
  readonly strandedWrites: Pick<StrandedWrites, 'mayPrecede'>;
  readonly replica: { isPending(recordKey: Uint8Array): boolean };
  readonly clock: Pick<HybridClock, 'now'>;
  readonly clusterMicros: () => number;
}

export interface CheckedPlace {
  readonly recordKey: Uint8Array;
  readonly partition: PartitionId;
  readonly bucket: Pick<Bucket, 'replication' | 'ownerClass'>;
}

export interface HintedPlace extends CheckedPlace {
  readonly bucket: Pick<Bucket, 'replication' | 'ownerClass' | 'conflictPolicy'>;
}

export type TombstoneState =
  /** At least one of the record's versions never expires, so there is nothing to collect. */
  | { readonly kind: 'alive' }
  /**
   * The record can't be collected yet. `overdue` is true if both of these conditions hold:
   * - This node has held the record for twice the grace period under the current placement.
   * - Some replica hasn't synced with this node since the record arrived.
   */
  | { readonly kind: 'waiting'; readonly overdue: boolean }
  | { readonly kind: 'collectable' }
  /** The caller must pass `collected` to `TombstoneStore.raiseCollected` before removing the record. */
  | { readonly kind: 'deletable'; readonly collected: Collected };

/** The minimum size at which `#arriving` is pruned between exchanges. It is always pruned when an exchange starts. */
const arrivingMin = 4_096;

export class TombstonePolicy {
  /** Since startup: all writes of records, the records that became tombstones or got an expiry, and those that were collected. */
  readonly counters: { written: number; created: number; collected: number } = {
    written: 0,
    created: 0,
    collected: 0,
  };
  readonly #deps: TombstonePolicyDependencies;
  readonly #graceMs: number;
  readonly #steady: SteadyClock;
  /** Tombstones that hadn't reached the disk at the last check, with the times of their first and last writes. */
  readonly #arriving = new Map<
    string,
    { readonly recordKey: Uint8Array; readonly atMs: number; last: Arrival }
  >();
  /** The size at which `#arriving` is pruned next. */
  #checkAt = arrivingMin;
  readonly #otherReplicas = new WeakMap<readonly NodeId[], readonly NodeId[]>();

  constructor(dependencies: TombstonePolicyDependencies, graceMs: number) {
    this.#deps = dependencies;
    this.#graceMs = graceMs;
    this.#steady = new SteadyClock(graceMs);
    this.#steady.observe(dependencies.clusterMicros(), dependencies.runningMs());
  }

  /**
   * Updates the index for a record change. Must be called synchronously just before the change is queued for the disk, so that the
   * index entry is queued first. The arrival time doesn't change if the bytes are identical, or if a linearizable value keeps its age.
   */
  changed(
    { recordKey, partition }: Pick<CheckedPlace, 'recordKey' | 'partition'>,
    before: Uint8Array | 'corrupt' | undefined,
    after: Uint8Array | undefined,
  ): void {
    const { index, onError } = this.#deps;
    if (after === undefined) {
      // It's safe to remove the index entry before the record changes, because a tombstone without an entry is treated as new.
      index.remove(partition, recordKey).catch(onError);
      // Records also disappear with their bucket or partition. The removal of a linearizable key may come from another node.
      if (isPerishable(before) && !this.#areOwnersChanging && this.#place(recordKey))
        this.counters.collected++;
      return;
    }
    this.counters.written++;
    if (!isPerishable(after) || (before instanceof Uint8Array && equalBytes(before, after))) return;
    if (!isPerishable(before)) this.counters.created++;
    let kept: Arrival | undefined;
    try {
      if (isRewrite(before, after)) kept = this.#arrivalOf(partition, recordKey, before);
    } catch (error) {
      // A failed read of the index must not fail the write. The value's age then starts again, which only delays its expiry.
      onError(error);
    }
    this.#arrived(partition, recordKey, digest64(after), kept);
  }

  /**
   * Returns the start time to record for an anti-entropy exchange, measured in store uptime. The time may be in the past. It is
   * chosen so that every tombstone that arrived earlier is already on disk and will appear in the exchange's key listings.
   */
  exchangeStart(): number {
    this.#dropStored();
    let startMs = this.#deps.runningMs();
    for (const { atMs } of this.#arriving.values()) if (atMs < startMs) startMs = atMs;
    return startMs;
  }

  /**
   * Whether key listings must omit the record. To be omitted, the record must have been deleted or have
   * expired more than a grace period ago. Every other replica must also have received it. Omitting the record
   * makes the listings match, whether or not a replica has garbage-collected it yet.
   */
  isAged(recordKey: Uint8Array, record: Uint8Array): boolean {
    if (this.#areOwnersChanging) return false;
    const death = deathOfEncoded(record);
    const rules = this.#rules();
    if (death === undefined || !isAged(death, rules) || this.#keepsHistory(recordKey, record)) return false;
    const place = this.#place(recordKey);
    return place !== undefined && isSettled(death, this.#times(place, digest64(record)), rules);
  }

  /** Whether reads must report the key as absent. See `isCollectable` in core. */
  isCollectable(place: CheckedPlace, record: Uint8Array): boolean {
    if (this.#areOwnersChanging) return false;
    const death = deathOfEncoded(record);
    const rules = this.#rules();
    if (death === undefined || !isAged(death, rules) || this.#keepsHistory(place.recordKey, record))
      return false;
    return (
      isCollectable(death, this.#times(place, digest64(record)), rules) &&
      !this.#isKnownElsewhere(place, record)
    );
  }

  /**
   * Whether this node allows the leader to collect a linearizable key's tombstone. All other replicas must have held the record
   * long enough, and this node must be able to detect a rollback of their stores (see repair/core/store-fence.ts).
   */
  isForgettable(place: CheckedPlace, record: Uint8Array): boolean {
    if (this.#areOwnersChanging || this.#keepsHistory(place.recordKey, record)) return false;
    const { arrivedAtMs, deletableBeforeMs } = this.#times(place, digest64(record));
    return arrivedAtMs !== undefined && deletableBeforeMs !== undefined && arrivedAtMs < deletableBeforeMs;
  }

  /** Returns a lower bound on the age of an expiring record, excluding this store's downtime. Throws EngineError. */
  ageMs(place: Omit<CheckedPlace, 'bucket'>, record: Uint8Array): number {
    const { heldMs, priorMs } = this.ageOf(place, record);
    return heldMs + priorMs;
  }

  /** Like `ageMs`, but separates the time in this store from the age that the record had when it arrived. */
  ageOf(
    { recordKey, partition }: Omit<CheckedPlace, 'bucket'>,
    record: Uint8Array,
  ): { readonly heldMs: number; readonly priorMs: number } {
    const arrival = this.#arrivalOf(partition, recordKey, record);
    if (arrival === undefined) this.#arrived(partition, recordKey.slice(), digest64(record));
    // Running time is rounded down, so the record may have arrived up to a millisecond later.
    const heldMs = arrival === undefined ? 0 : Math.max(0, this.#deps.runningMs() - arrival.arrivedAtMs - 1);
    return { heldMs, priorMs: arrival?.priorAgeMs ?? 0 };
  }

  /** Notes that the key's newest record arrives now, and is already this old. */
  inheritAge(
    { recordKey, partition }: Omit<CheckedPlace, 'bucket'>,
    record: Uint8Array,
    priorAgeMs: number,
  ): void {
    this.#arrived(partition, recordKey.slice(), digest64(record), {
      arrivedAtMs: this.#deps.runningMs(),
      priorAgeMs,
    });
  }

  /** See `hasLivedOut` in core. Throws EngineError. */
  hasLivedOut(place: CheckedPlace, record: Uint8Array): boolean {
    const death = deathOfEncoded(record);
    return death !== undefined && hasLivedOut(death, this.ageMs(place, record), this.#rules());
  }

  stateOf(place: CheckedPlace, record: Uint8Array): TombstoneState {
    const death = deathOfEncoded(record);
    if (death === undefined) return { kind: 'alive' };
    const rules = this.#rules();
    if (this.#areOwnersChanging || !isAged(death, rules) || this.#keepsHistory(place.recordKey, record))
      return { kind: 'waiting', overdue: false };
    const times = this.#times(place, digest64(record));
    if (this.#isKnownElsewhere(place, record)) return { kind: 'waiting', overdue: false };
    if (isDeletable(death, times, rules)) {
      if (this.#deps.strandedWrites.mayPrecede(place.recordKey, times.arrivedAtMs as number))
        return { kind: 'collectable' };
      // Hints are compared by their timestamps, and a value's timestamp can be later than its expiration time.
      const latestMicros = Math.max(death.deadSinceMicros, death.writtenAtMicros);
      // Round the deletion time up by a fraction of the grace period, so that most removals don't have to persist a new maximum.
      const diedMicros = Math.ceil(latestMicros / aheadMicros(rules) + 1) * aheadMicros(rules);
      return { kind: 'deletable', collected: { mark: times.collectedMark, diedMicros } };
    }
    if (isCollectable(death, times, rules)) return { kind: 'collectable' };
    const { arrivedAtMs = rules.nowMs, confirmedBeforeMs } = times;
    const isConfirmed = confirmedBeforeMs !== undefined && arrivedAtMs < confirmedBeforeMs;
    const waitedMs = rules.nowMs - Math.max(arrivedAtMs, this.#deps.exchanges.ownersSinceMs);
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
   * Whether a late hint is safe to accept even though the tombstones in `collected` are gone (see `outlivesCollected` in core).
   * This relies on `#isKnownElsewhere`, which keeps a tombstone if its vector clock has an entry for a store that isn't a replica
   * of the key. Throws MalformedError for an invalid record.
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

  /** Returns the cutoff times that show which records anti-entropy has delivered to all of the key's other replicas. */
  comparedOf(place: CheckedPlace): ReplicasCompared {
    return this.#deps.exchanges.of(stableClassOf(place.bucket), this.#otherReplicasOf(place));
  }

  /** A dead key stays until its history has aged out, even on a clock that ignores recent forward jumps. */
  #keepsHistory(recordKey: Uint8Array, record: Uint8Array): boolean {
    const history = historyOfEncoded(record);
    const bucket = history && this.#deps.layout.buckets.get(bucketNameOf(recordKey));
    return bucket !== undefined && hasRecentEntries({ history }, bucket, this.#rules().steadyMicros);
  }

  /** During a membership change, nodes other than the replicas may hold a key, so nothing may be collected. */
  get #areOwnersChanging(): boolean {
    return this.#deps.layout.step !== undefined;
  }

  #arrivalOf(partition: PartitionId, recordKey: Uint8Array, record: Uint8Array): Arrival | undefined {
    return (
      this.#arriving.get(nameOf(recordKey))?.last ??
      this.#deps.index.arrivalOf(partition, recordKey, digest64(record))
    );
  }

  #arrived(partition: PartitionId, recordKey: Uint8Array, digest: Uint8Array, kept?: Arrival): void {
    const { index, clusterMicros, runningMs, onError } = this.#deps;
    const atMs = runningMs();
    this.#steady.observe(clusterMicros(), atMs);
    if (this.#arriving.size >= this.#checkAt) this.#dropStored();
    const name = nameOf(recordKey);
    const last = kept ?? { arrivedAtMs: atMs };
    // If the key has two pending writes, keep the earlier time. Otherwise an exchange could appear to cover a write that isn't on
    // disk yet.
    const arriving = this.#arriving.get(name);
    if (arriving === undefined) this.#arriving.set(name, { recordKey, atMs, last });
    else arriving.last = last;
    index
      .put({ partition, recordKey, arrivedAtMs: last.arrivedAtMs, priorAgeMs: last.priorAgeMs, digest })
      .catch(onError);
  }

  #dropStored(): void {
    for (const [name, { recordKey }] of this.#arriving) {
      if (!this.#deps.replica.isPending(recordKey)) this.#arriving.delete(name);
    }
    // On a slow disk, pruning may remove nothing. Raise the threshold, because rechecking on every arrival would stall the node.
    this.#checkAt = Math.max(arrivingMin, 2 * this.#arriving.size);
  }

  /**
   * Whether the tombstone supersedes a write that another store may still hold in an undelivered hint. Such a
   * tombstone must be kept. These hints are created when no replica is reachable and another node accepts a
   * write at consistency level ANY. Ordinary writes by the key's former replicas are indistinguishable from
   * such writes, so their tombstones are also kept until the membership change ends.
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
    const clusterMicros = this.#deps.clusterMicros();
    const nowMs = runningMs();
    const steadyMicros = this.#steady.observe(clusterMicros, nowMs);
    return { graceMs: this.#graceMs, nowMicros: clock.now, clusterMicros, steadyMicros, nowMs };
  }

  #times(place: CheckedPlace, digest: Uint8Array): TombstoneTimes & ReplicasCompared {
    const { partition, recordKey } = place;
    const arrivedAtMs = this.#deps.index.arrivalOf(partition, recordKey, digest)?.arrivedAtMs;
    // A record may have no index entry. Treat it as having just arrived.
    if (arrivedAtMs === undefined && !this.#arriving.has(nameOf(recordKey))) {
      this.#arrived(partition, recordKey.slice(), digest);
    }
    const compared = this.comparedOf(place);
    return { arrivedAtMs: arrivedAtMs && Math.max(arrivedAtMs, this.#bucketSince(recordKey)), ...compared };
  }

  #bucketSince(recordKey: Uint8Array): number {
    const { bucketsSinceMs } = this.#deps.exchanges;
    return bucketsSinceMs.size === 0 ? 0 : (bucketsSinceMs.get(bucketNameOf(recordKey)) ?? 0);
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
    const replicas = placementFor(stableClassOf(bucket)).replicas(partition);
    // `replicas` works as a cache key, because it's the same array until the map changes.
    let others = this.#otherReplicas.get(replicas);
    if (others === undefined) {
      others = replicas.filter((replica) => replica !== self.id);
      this.#otherReplicas.set(replicas, others);
    }
    return others;
  }
}

function isPerishable(record: Uint8Array | 'corrupt' | undefined): boolean {
  if (record === undefined || record === 'corrupt') return false;
  return isLinearizableRecord(record) ? mayGo(record) : deathOfEncoded(record) !== undefined;
}

function aheadMicros({ graceMs }: TombstoneRules): number {
  return Math.ceil(graceMs / 16) * 1_000;
}

function isRewrite(before: Uint8Array | 'corrupt' | undefined, after: Uint8Array): before is Uint8Array {
  if (!(before instanceof Uint8Array) || !isLinearizableRecord(before) || !isLinearizableRecord(after))
    return false;
  return keepsAge(decodeLinearizableRecord(before), decodeLinearizableRecord(after));
}
