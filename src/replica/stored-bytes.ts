/**
 * Estimates the size of each bucket that has a storage quota. A node counts its own records and extrapolates from its share of the
 * partitions to the whole cluster, counting each key once. It scans a bucket once in the background and then tracks changes
 * incrementally. The estimate is too low until the scan finishes.
 *
 * Deleted and expired records don't count, although they stay on disk until garbage collection. A client can't remove them, so
 * counting them could keep an empty bucket over its quota. A record with a lease or an intent doesn't show whether its data is dead, so
 * it counts until `transaction/quota-sweep.ts` finds out.
 */

import type { NodeContext } from '../context/node-context.ts';
import type { ClusterTime } from '../core/causality/cluster-time.ts';
import { deathOfEncoded } from '../core/causality/record-death.ts';
import type { Death } from '../core/crdt/typed-state.ts';
import { aboveFloor, historyIn } from '../core/history/merge-history.ts';
import type { PartitionId } from '../core/identity.ts';
import { bucketNameOf } from '../core/layout/record-key.ts';
import {
  decodeLinearizableRecord,
  isDependentRecord,
  isLinearizableRecord,
  mayGo,
} from '../core/linearizable/linearizable-record-codec.ts';
import { historyOfEncoded } from '../core/linearizable/shown-record.ts';
import { isStatusKey } from '../core/linearizable/status-key.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import { type BackgroundService, TaskGroup } from '../env/background-service.ts';
import { logFailure } from '../storage/log-failure.ts';
import type { RecordStore } from '../storage/stores/record-store.ts';
import type { RecordPlace } from './record-cache.ts';

export interface StoredBytesDependencies extends Pick<NodeContext, 'env' | 'clusterTime' | 'log' | 'layout'> {
  readonly records: Pick<RecordStore, 'bucketEntries'>;
  readonly throttle: Throttle;
}

export interface BucketFill {
  readonly bucket: string;
  readonly bytes: number;
  readonly bytesMax: number;
}

const keysPerSlice = 256;
const microsPerSecond = 1_000_000;
/** To limit memory use, expiry times are grouped into slots. Each slot is about TTL / `slotsPerTtl` long, with a minimum of 1 s. */
const slotsPerTtl = 1_024;
/** The slot length for a value whose TTL is unknown (see `Death.ttlMicros`). */
const slotMicrosDefault = 16 * microsPerSecond;
/**
 * If the cluster's time jumps back by more than this, the bucket is recounted, because expired values may be live
 * again.
 */
const stepBackMicrosMax = 10 * microsPerSecond;

type Expiry = Pick<Death, 'expiresAtMicros' | 'ttlMicros'>;

export class StoredBytes implements BackgroundService {
  readonly #deps: StoredBytesDependencies;
  readonly #buckets = new Map<string, CountedBucket>();
  readonly #tasks: TaskGroup;
  #isCounting = false;
  #isStarted = false;

  constructor(dependencies: StoredBytesDependencies) {
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(
      dependencies.env.timers,
      logFailure(dependencies.log, 'counting stored bytes'),
    );
  }

  start(): void {
    this.#isStarted = true;
    this.layoutChanged();
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  /** Applies a new cluster map, which may change the quotas or this node's partitions. */
  layoutChanged(): void {
    const { layout } = this.#deps;
    const quotas = new Map<string, number>();
    for (const { bucket, storedBytes } of layout.map.access?.bucketQuotas ?? [])
      if (storedBytes !== undefined) quotas.set(bucket, storedBytes);
    for (const name of this.#buckets.keys()) if (!quotas.has(name)) this.#buckets.delete(name);
    for (const [name, bytesMax] of quotas) {
      const ownerClass = layout.ownerClassOf(name);
      const held = ownerClass === undefined ? [] : layout.heldPartitions(ownerClass, layout.self.id);
      const known = this.#buckets.get(name);
      // The total isn't tracked per partition, so the bucket must be recounted when a partition moves off this node.
      const bucket =
        known?.isWithin(held) && !known.isStale ? known : new CountedBucket(this.#deps.clusterTime);
      this.#buckets.set(name, bucket);
      bucket.bytesMax = bytesMax;
      bucket.hold(held);
    }
    if (this.#isStarted && !this.#isCounting) void this.#tasks.run((signal) => this.#count(signal));
  }

  /** See `RecordChanges.changed`. */
  changed(
    { recordKey, partition }: RecordPlace,
    before: Uint8Array | 'corrupt' | undefined,
    after: Uint8Array | undefined,
  ): void {
    if (this.#buckets.size === 0) return;
    const bucket = this.#buckets.get(bucketNameOf(recordKey));
    // Corrupt records are not counted.
    if (before instanceof Uint8Array) bucket?.add(partition, before, -sizeOf(recordKey, before));
    if (after !== undefined) bucket?.add(partition, after, sizeOf(recordKey, after));
  }

  /** Returns true if the bucket has reached its storage quota. */
  isFull(name: string): boolean {
    if (this.#buckets.get(name)?.isStale) this.layoutChanged();
    const bucket = this.#buckets.get(name);
    return bucket !== undefined && bucket.bytesOf(this.#deps.layout.partitions) >= bucket.bytesMax;
  }

  /** Returns the usage of every bucket that has a storage quota. */
  view(): readonly BucketFill[] {
    if ([...this.#buckets.values()].some(({ isStale }) => isStale)) this.layoutChanged();
    return [...this.#buckets].map(([name, bucket]) => {
      const bytes = Math.round(bucket.bytesOf(this.#deps.layout.partitions));
      return { bucket: name, bytes, bytesMax: bucket.bytesMax };
    });
  }

  /** Returns the partitions in which a bucket with a storage quota has records with a lease or an intent. */
  dependentPartitions(name: string): readonly PartitionId[] {
    return [...(this.#buckets.get(name)?.dependents.keys() ?? [])];
  }

  async #count(signal: AbortSignal): Promise<void> {
    this.#isCounting = true;
    try {
      for (let next = this.#nextUncounted(); next && !signal.aborted; next = this.#nextUncounted())
        await this.#countPartition(...next);
    } finally {
      this.#isCounting = false;
    }
  }

  #nextUncounted(): readonly [string, CountedBucket, PartitionId] | undefined {
    for (const [name, bucket] of this.#buckets) {
      const partition = bucket.uncounted.pop();
      if (partition !== undefined) return [name, bucket, partition];
    }
    return undefined;
  }

  async #countPartition(name: string, bucket: CountedBucket, partition: PartitionId): Promise<void> {
    const { records, throttle } = this.#deps;
    let keys = 0;
    let bytes = 0;
    // Mark the partition as counted in the same synchronous step in which the scan takes its snapshot.
    bucket.begin(partition);
    for await (const [recordKey, read] of records.bucketEntries(partition, name)) {
      if (this.#tasks.signal.aborted) break;
      if (read.kind === 'found') {
        const size = sizeOf(recordKey, read.record);
        bucket.add(partition, read.record, size);
        bytes += size;
      }
      if (++keys < keysPerSlice) continue;
      await throttle.take(keys, bytes);
      keys = 0;
      bytes = 0;
    }
    await throttle.take(keys, bytes);
  }
}

class CountedBucket {
  bytesMax = 0;
  uncounted: PartitionId[] = [];
  /** The number of records with a lease or an intent in each partition that has any. */
  readonly dependents = new Map<PartitionId, number>();
  /** The partitions whose scan has started or finished. */
  readonly #counted = new Set<PartitionId>();
  readonly #bytes = new ExpiringBytes();
  readonly #time: ClusterTime;
  #held = 0;

  constructor(time: ClusterTime) {
    this.#time = time;
  }

  /** Whether the count omits values that only seemed expired because the cluster's time was ahead. */
  get isStale(): boolean {
    return this.#bytes.expiredUntilMicros - this.#time.nowMicros() > stepBackMicrosMax;
  }

  /** Returns true if all counted partitions are in `partitions`. */
  isWithin(partitions: readonly PartitionId[]): boolean {
    const held = new Set(partitions);
    return [...this.#counted].every((partition) => held.has(partition));
  }

  hold(partitions: readonly PartitionId[]): void {
    this.#held = partitions.length;
    this.uncounted = partitions.filter((partition) => !this.#counted.has(partition));
  }

  begin(partition: PartitionId): void {
    this.#counted.add(partition);
  }

  add(partition: PartitionId, record: Uint8Array, bytes: number): void {
    if (!this.#counted.has(partition)) return;
    this.#bytes.add(record, bytes, this.#time.nowMicros());
    if (!isDependentRecord(record)) return;
    const count = (this.dependents.get(partition) ?? 0) + Math.sign(bytes);
    if (count === 0) this.dependents.delete(partition);
    else this.dependents.set(partition, count);
  }

  /** Estimates the bucket's size across the cluster, counting each key once. */
  bytesOf(partitions: number): number {
    const total = this.#bytes.total(this.#time.nowMicros());
    return this.#held === 0 ? 0 : Math.max(0, (total * partitions) / this.#held);
  }
}

function sizeOf(recordKey: Uint8Array, record: Uint8Array): number {
  // Clients can't delete status records, so those must not fill a quota.
  return isStatusKey(recordKey) ? 0 : recordKey.length + record.length;
}

/** A sum of record sizes that excludes deleted records, and drops each expiring record shortly after it expires. */
class ExpiringBytes {
  /** The end time of the latest slot whose records were excluded from the total because they had expired. */
  expiredUntilMicros = 0;
  #total = 0;
  /** The number of bytes that expire in each slot, keyed by the slot's end time in microseconds since 1970. */
  readonly #slots = new Map<number, number>();
  #nextExpiryMicros = Number.POSITIVE_INFINITY;

  /** Counts `bytes` until `record` expires. To undo this, pass the same record with a negative size. */
  add(record: Uint8Array, bytes: number, nowMicros: number): void {
    const death = expiryOf(record);
    if (death !== undefined) {
      if (death.expiresAtMicros === 0) return;
      const endMicros = slotEndOf(death);
      if (endMicros <= nowMicros) {
        this.expiredUntilMicros = Math.max(this.expiredUntilMicros, endMicros);
        return;
      }
      const inSlot = (this.#slots.get(endMicros) ?? 0) + bytes;
      if (inSlot === 0) this.#slots.delete(endMicros);
      else this.#slots.set(endMicros, inSlot);
      this.#nextExpiryMicros = Math.min(this.#nextExpiryMicros, endMicros);
    }
    this.#total += bytes;
  }

  total(nowMicros: number): number {
    if (nowMicros < this.#nextExpiryMicros) return this.#total;
    this.#nextExpiryMicros = Number.POSITIVE_INFINITY;
    for (const [endMicros, bytes] of this.#slots) {
      if (endMicros > nowMicros) this.#nextExpiryMicros = Math.min(this.#nextExpiryMicros, endMicros);
      else {
        this.#slots.delete(endMicros);
        this.#total -= bytes;
        this.expiredUntilMicros = Math.max(this.expiredUntilMicros, endMicros);
      }
    }
    return this.#total;
  }
}

/** A deleted or expired key still counts as long as its history has values. */
function expiryOf(record: Uint8Array): Expiry | undefined {
  let expiry = ownExpiryOf(record);
  if (expiry === undefined) return undefined;
  for (const { value, at, expiresAt } of aboveFloor(historyIn({ history: historyOfEncoded(record) }), [])
    .entries) {
    if (value === undefined) continue;
    if (expiresAt === undefined) return undefined;
    if (expiresAt > expiry.expiresAtMicros)
      expiry = { expiresAtMicros: expiresAt, ttlMicros: expiresAt - at };
  }
  return expiry;
}

/** Returns the record's expiry, or `undefined` if it never expires. A deleted record has an expiration time of 0. */
function ownExpiryOf(record: Uint8Array): Expiry | undefined {
  if (!isLinearizableRecord(record)) return deathOfEncoded(record);
  if (!mayGo(record)) return undefined;
  const { value, writtenAt, expiresAt } = decodeLinearizableRecord(record);
  if (value === undefined) return { expiresAtMicros: 0, ttlMicros: 0 };
  return expiresAt === undefined
    ? undefined
    : { expiresAtMicros: expiresAt, ttlMicros: expiresAt - writtenAt };
}

function slotEndOf({ expiresAtMicros, ttlMicros }: Expiry): number {
  // Round down if the TTL is unknown, so that short-lived values can't keep a bucket full long after they expire.
  if (ttlMicros <= 0) return expiresAtMicros - (expiresAtMicros % slotMicrosDefault);
  const seconds = Math.max(1, ttlMicros / microsPerSecond / slotsPerTtl);
  const slotMicros = 2 ** Math.floor(Math.log2(seconds)) * microsPerSecond;
  return Math.ceil(expiresAtMicros / slotMicros) * slotMicros;
}
