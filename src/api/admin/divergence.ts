/**
 * Measures how far the replicas differ now. The node draws keys at random from its store and compares what all replicas of each
 * key hold. This repairs nothing, so a second measurement shows whether the replicas have come closer.
 */

import type { Coordination, ReplicaView } from '../../coordinator/operation.ts';
import { covers, descends, dotText, emptyClock } from '../../core/causality/clocks.ts';
import { mergeRecords, type VersionedRecord } from '../../core/causality/record.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { forEachConcurrently } from '../../env/async.ts';
import type { Env } from '../../env/env.ts';
import type { StoredRead } from '../../storage/stores/record-store.ts';

/** The store from which keys are drawn. */
export interface SampledStore {
  /** The partitions of the bucket for which this node is a home. Without a bucket: those of all buckets. */
  partitions(bucket: Bucket | undefined): readonly PartitionId[];
  /** All records of a partition in the order of their keys. Rejects with EngineError. */
  entries(partition: PartitionId): AsyncIterable<readonly [recordKey: Uint8Array, read: StoredRead]>;
  /** The record's bucket. `undefined` when a sample must leave the record out: it has no bucket, or replicas may have collected it. */
  bucketOf(recordKey: Uint8Array, read: StoredRead): Bucket | undefined;
}

/** A key that was drawn. */
export interface SampledKey {
  readonly bucket: Bucket;
  readonly recordKey: Uint8Array;
}

/** The result of a measurement. */
export interface Divergence {
  /** Keys compared on all their replicas. */
  readonly sampled: number;
  readonly divergent: number;
  /** Keys that could not be compared, because a replica did not answer or no time was left. */
  readonly unknown: number;
  /** The nodes that did not answer, sorted. Empty although some keys are unknown: no time was left to ask. */
  readonly unansweredBy: readonly NodeId[];
  /** Age of the oldest write that a replica lacks. `undefined`: none lacks any. */
  readonly oldestMs: number | undefined;
}

/** Keys taken from one partition at first, so that the sample covers many partitions. */
const keysPerPartition = 16;
/** Most records read in one partition. */
const recordsPerPartition = 10_000;
const inspectedAtOnce = 16;

/** Draws `count` keys, or fewer when the node has fewer or `untilMs` (monotonic) has passed. Rejects with EngineError. */
export async function drawKeys(
  store: SampledStore,
  env: Env,
  bucket: Bucket | undefined,
  count: number,
  untilMs: number,
): Promise<readonly SampledKey[]> {
  const { random, clock } = env;
  const drawn: SampledKey[] = [];
  /** More keys of the partitions that were read. They fill the sample when all partitions together gave too few. */
  const spare: SampledKey[] = [];
  for (const partition of shuffled(store.partitions(bucket), env)) {
    if (drawn.length >= count || clock.monotonicMs() >= untilMs) break;
    // Reservoir sampling (Vitter 1985): each key seen so far has the same chance to be among the chosen ones.
    const chosen: SampledKey[] = [];
    const most = Math.min(count, keysPerPartition);
    let records = 0;
    let seen = 0;
    for await (const [recordKey, read] of store.entries(partition)) {
      if (++records > recordsPerPartition || clock.monotonicMs() >= untilMs) break;
      const held = store.bucketOf(recordKey, read);
      if (held === undefined || (bucket !== undefined && held !== bucket)) continue;
      seen++;
      const key = { bucket: held, recordKey };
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

/** Compares what all replicas of these keys hold. Keys that are left when the time is up count as unknown. */
export async function measureDivergence(
  coordination: Pick<Coordination, 'inspect'>,
  env: Env,
  keys: readonly SampledKey[],
  deadlineMs: number,
): Promise<Divergence> {
  let sampled = 0;
  let divergent = 0;
  const silent = new Set<NodeId>();
  let oldestMicros: number | undefined;
  await forEachConcurrently(keys, inspectedAtOnce, async ({ bucket, recordKey }) => {
    if (env.clock.monotonicMs() >= deadlineMs) return;
    const views = await coordination.inspect(recordKey, bucket, deadlineMs);
    for (const { node, response } of views) if (response.kind === 'unreachable') silent.add(node);
    const compared = compareViews(views, bucket);
    if (compared === 'unknown') return;
    sampled++;
    if (!compared.differ) return;
    divergent++;
    const { lackedSinceMicros: since } = compared;
    if (since !== undefined && (oldestMicros === undefined || since < oldestMicros)) oldestMicros = since;
  });
  const nowMicros = env.clock.wallMicros();
  const oldestMs = oldestMicros === undefined ? undefined : Math.max(0, nowMicros - oldestMicros) / 1_000;
  return { sampled, divergent, unknown: keys.length - sampled, unansweredBy: [...silent].sort(), oldestMs };
}

/** Whether the replicas of a key differ, and when the oldest write was made that one of them lacks. */
export function compareViews(
  views: readonly ReplicaView[],
  bucket: Pick<Bucket, 'conflictPolicy'>,
): 'unknown' | { readonly differ: boolean; readonly lackedSinceMicros: number | undefined } {
  if (views.some(({ response }) => response.kind === 'unreachable')) return 'unknown';
  const merged = mergeViews(views, bucket);
  if (new Set(views.map(nameOf)).size <= 1 && !views.some(({ response }) => response.kind === 'damaged')) {
    return { differ: false, lackedSinceMicros: undefined };
  }
  let lackedSinceMicros: number | undefined;
  for (const { response } of views) {
    for (const { dot, writtenAt } of merged?.versions ?? []) {
      if (response.kind === 'found' && covers(response.record.clock, dot)) continue;
      if (lackedSinceMicros === undefined || writtenAt < lackedSinceMicros) lackedSinceMicros = writtenAt;
    }
    // Of an update, only the time of the latest change is known.
    const { state, clock = emptyClock } = merged ?? {};
    if (state === undefined || (response.kind === 'found' && descends(response.record.clock, clock)))
      continue;
    if (lackedSinceMicros === undefined || state.changedAt < lackedSinceMicros)
      lackedSinceMicros = state.changedAt;
  }
  return { differ: true, lackedSinceMicros };
}

/** Merges the records that the replicas have returned. */
export function mergeViews(
  views: readonly ReplicaView[],
  { conflictPolicy }: Pick<Bucket, 'conflictPolicy'>,
): VersionedRecord | undefined {
  const records = views.flatMap(({ response }) => (response.kind === 'found' ? [response.record] : []));
  return records.length === 0 ? undefined : records.reduce((a, b) => mergeRecords(a, b, conflictPolicy));
}

/** A text that is equal for equal records. Clock and dots are enough, because a dot names one value. */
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
