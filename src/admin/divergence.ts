/**
 * Measures replica divergence by sampling keys from the local store and comparing all replicas of each key. It repairs nothing, so
 * a second measurement shows whether the replicas are converging.
 */

import type { ClusterLayout } from '../config/cluster-layout.ts';
import type { Coordination, ReplicaView } from '../coordinator/operation.ts';
import { covers, descends, dotText, emptyClock } from '../core/causality/clocks.ts';
import { mergeRecords, type VersionedRecord } from '../core/causality/record.ts';
import type { NodeId, PartitionId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { stableClassOf } from '../core/layout/owner-class.ts';
import { forEachConcurrently } from '../env/async.ts';
import type { Env } from '../env/env.ts';
import type { TombstonePolicy } from '../repair/tombstones/tombstone-policy.ts';
import type { RecordStore, StoredRead } from '../storage/stores/record-store.ts';

export interface SampledStore {
  /** Returns the partitions that this node stores for `bucket`, or for all buckets if `bucket` is undefined. */
  partitions(bucket: Bucket | undefined): readonly PartitionId[];
  /** Iterates over a partition's records in key order. Rejects with EngineError. */
  entries(partition: PartitionId): AsyncIterable<readonly [recordKey: Uint8Array, read: StoredRead]>;
  /** Returns the record's bucket, or `undefined` if the bucket is unknown or a replica may have garbage-collected the record. */
  bucketOf(recordKey: Uint8Array, read: StoredRead): Bucket | undefined;
}

interface DivergenceDependencies {
  readonly sampledStore: SampledStore;
  readonly coordination: Pick<Coordination, 'inspect'>;
  readonly env: Env;
}

export interface SampledKey {
  readonly bucket: Bucket;
  readonly recordKey: Uint8Array;
  /** The size of the local record. */
  readonly bytes: number;
}

export interface Divergence {
  /** The number of keys that were compared across all their replicas. */
  readonly sampled: number;
  readonly divergent: number;
  /** The number of keys that could not be compared because a replica did not respond or time ran out. */
  readonly unknown: number;
  /** The nodes that did not respond, sorted. If this is empty and `unknown` is not 0, time ran out. */
  readonly unansweredBy: readonly NodeId[];
  /** The age of the oldest write that a replica is missing, or `undefined` if no write is missing. */
  readonly oldestMs: number | undefined;
}

/** The number of keys to sample per partition in the first pass. It is small so that the sample covers many partitions. */
const keysPerPartition = 16;
/** The maximum number of records to read per partition. */
const recordsPerPartition = 10_000;
/** A distant replica needs many concurrent reads to finish in time, but large records must not fill the memory. */
const concurrentReads = { small: 128, large: 16 };
const smallBytesMax = 64 * 1_024;

/** Returns the local records that a divergence measurement samples. */
export function sampledRecords(
  layout: ClusterLayout,
  records: RecordStore,
  tombstones: TombstonePolicy,
): SampledStore {
  const owned = (bucket: Bucket): readonly PartitionId[] =>
    layout.placementFor(stableClassOf(bucket)).ownedPartitions(layout.self.id);
  return {
    partitions: (bucket) =>
      bucket === undefined ? [...new Set([...layout.buckets.values()].flatMap(owned))] : owned(bucket),
    entries: (partition) => records.entries(partition),
    bucketOf: (recordKey, read) => {
      if (read.kind === 'absent') return undefined;
      if (read.kind === 'found' && tombstones.isAged(recordKey, read.record)) return undefined;
      return layout.bucketOf(recordKey);
    },
  };
}

/** Spends up to half of the time on sampling `count` keys, and the rest on comparing their replicas. Rejects with EngineError. */
export async function measureSample(
  { sampledStore, coordination, env }: DivergenceDependencies,
  bucket: Bucket | undefined,
  count: number,
  deadlineMs: number,
): Promise<Divergence> {
  const untilMs = (env.clock.monotonicMs() + deadlineMs) / 2;
  const keys = await sampleStoreKeys(sampledStore, env, bucket, count, untilMs);
  // A store that couldn't be read in time must not look like an empty one.
  if (keys.length === 0 && env.clock.monotonicMs() >= untilMs)
    return { sampled: 0, divergent: 0, unknown: count, unansweredBy: [], oldestMs: undefined };
  return await measureDivergence(coordination, env, keys, deadlineMs);
}

/** Samples up to `count` keys, stopping early at the monotonic time `untilMs`. Rejects with EngineError. */
export async function sampleStoreKeys(
  store: SampledStore,
  env: Env,
  bucket: Bucket | undefined,
  count: number,
  untilMs: number,
): Promise<readonly SampledKey[]> {
  const { random, clock } = env;
  const drawn: SampledKey[] = [];
  /** Extra keys from the partitions that were read. They are added to the sample if the first pass finds too few keys. */
  const spare: SampledKey[] = [];
  for (const partition of shuffled(store.partitions(bucket), env)) {
    if (drawn.length >= count || clock.monotonicMs() >= untilMs) break;
    // Reservoir sampling (Vitter 1985): every key seen so far is equally likely to be chosen.
    const chosen: SampledKey[] = [];
    const most = Math.min(count, keysPerPartition);
    let records = 0;
    let seen = 0;
    for await (const [recordKey, read] of store.entries(partition)) {
      if (++records > recordsPerPartition || clock.monotonicMs() >= untilMs) break;
      const held = store.bucketOf(recordKey, read);
      if (held === undefined || (bucket !== undefined && held !== bucket)) continue;
      seen++;
      const key = { bucket: held, recordKey, bytes: read.kind === 'found' ? read.record.length : 0 };
      const place = chosen.length < most ? chosen.length : Math.floor(random.fraction() * seen);
      const replaced = chosen[place];
      if (place < most) chosen[place] = key;
      const left = place < most ? replaced : key;
      if (left !== undefined && spare.length < count) spare.push(left);
    }
    drawn.push(...chosen);
  }
  return [...drawn, ...shuffled(spare, env)].slice(0, count);
}

/** Compares all replicas of each key. Keys that have not been compared by the deadline count as unknown. */
export async function measureDivergence(
  coordination: Pick<Coordination, 'inspect'>,
  env: Env,
  keys: readonly SampledKey[],
  deadlineMs: number,
): Promise<Divergence> {
  let sampled = 0;
  let divergent = 0;
  const responded = new Set<NodeId>();
  const silent = new Set<NodeId>();
  let oldestMicros: number | undefined;
  const compare = async ({ bucket, recordKey }: SampledKey): Promise<void> => {
    if (env.clock.monotonicMs() >= deadlineMs) return;
    const views = await coordination.inspect(recordKey, bucket, deadlineMs);
    for (const { node, response } of views) {
      if (response.kind !== 'unreachable') responded.add(node);
      // The deadline also cuts off the last reads from a healthy replica.
      else if (response.why !== 'timed-out' || !responded.has(node)) silent.add(node);
    }
    const compared = compareViews(views, bucket);
    if (compared === 'unknown') return;
    sampled++;
    if (!compared.differ) return;
    divergent++;
    const { lackedSinceMicros: since } = compared;
    if (since !== undefined && (oldestMicros === undefined || since < oldestMicros)) oldestMicros = since;
  };
  const { small = [], large = [] } = Object.groupBy(keys, ({ bytes }) =>
    bytes > smallBytesMax ? 'large' : 'small',
  );
  await forEachConcurrently(small, concurrentReads.small, compare);
  await forEachConcurrently(large, concurrentReads.large, compare);
  const nowMicros = env.clock.wallMicros();
  const oldestMs = oldestMicros === undefined ? undefined : Math.max(0, nowMicros - oldestMicros) / 1_000;
  return { sampled, divergent, unknown: keys.length - sampled, unansweredBy: [...silent].sort(), oldestMs };
}

/** Returns whether a key's replicas differ, and the time of the oldest write that any replica is missing. */
export function compareViews(
  views: readonly ReplicaView[],
  bucket: Pick<Bucket, 'conflictPolicy'>,
): 'unknown' | { readonly differ: boolean; readonly lackedSinceMicros: number | undefined } {
  if (views.some(({ response }) => response.kind === 'unreachable')) return 'unknown';
  const merged = mergeViews(views, bucket);
  if (new Set(views.map(nameOf)).size <= 1 && !views.some(({ response }) => response.kind === 'corrupt')) {
    return { differ: false, lackedSinceMicros: undefined };
  }
  let lackedSinceMicros: number | undefined;
  for (const { response } of views) {
    for (const { dot, writtenAt } of merged?.versions ?? []) {
      if (response.kind === 'found' && covers(response.record.clock, dot)) continue;
      if (lackedSinceMicros === undefined || writtenAt < lackedSinceMicros) lackedSinceMicros = writtenAt;
    }
    // A CRDT has no timestamps for individual writes, so use the time of its latest change.
    const { state, clock = emptyClock } = merged ?? {};
    if (state === undefined || (response.kind === 'found' && descends(response.record.clock, clock)))
      continue;
    if (lackedSinceMicros === undefined || state.changedAt < lackedSinceMicros)
      lackedSinceMicros = state.changedAt;
  }
  return { differ: true, lackedSinceMicros };
}

export function mergeViews(
  views: readonly ReplicaView[],
  { conflictPolicy }: Pick<Bucket, 'conflictPolicy'>,
): VersionedRecord | undefined {
  const records = views.flatMap(({ response }) => (response.kind === 'found' ? [response.record] : []));
  return records.length === 0 ? undefined : records.reduce((a, b) => mergeRecords(a, b, conflictPolicy));
}

/** Returns a fingerprint for comparing records. Values are left out, because a dot uniquely identifies its value. */
function nameOf({ response }: ReplicaView): string {
  if (response.kind !== 'found') return response.kind;
  const { clock, versions } = response.record;
  return `${clock.map(dotText).join()} ${versions.map(({ dot }) => dotText(dot)).join()}`;
}

function shuffled<Item>(items: readonly Item[], { random }: Env): Item[] {
  const all = [...items];
  for (let i = all.length - 1; i > 0; i--) {
    const j = Math.floor(random.fraction() * (i + 1));
    [all[i], all[j]] = [all[j] as Item, all[i] as Item];
  }
  return all;
}
