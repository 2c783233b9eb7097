import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { bucketOf } from '../../test/support/services/wired-node.ts';
import type { ReplicaView } from '../coordinator/operation.ts';
import type { Version, VersionedRecord } from '../core/causality/record.ts';
import { nodeId, type PartitionId, partitionId, replicaId } from '../core/identity.ts';
import {
  compareViews,
  measureDivergence,
  measureSample,
  type SampledStore,
  sampleStoreKeys,
} from './divergence.ts';

const bucket = bucketOf('default', 3);
const other = bucketOf('other', 2);

/** Builds a store from each partition's keys. Keys that start with `o` belong to the other bucket. */
function storeOf(partitions: readonly (readonly string[])[]): SampledStore & { readonly read: () => number } {
  let read = 0;
  return {
    partitions: () => partitions.map((_, index) => partitionId(index)),
    async *entries(partition: PartitionId) {
      for (const name of partitions[partition] ?? []) {
        read++;
        yield [Buffer.from(name), { kind: 'found', record: new Uint8Array() }] as const;
      }
    },
    bucketOf: (recordKey) => {
      const name = Buffer.from(recordKey).toString();
      if (name.startsWith('aged')) return undefined;
      return name.startsWith('o') ? other : bucket;
    },
    read: () => read,
  };
}

function names(from: number, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `k${from + index}`);
}

async function drawn(store: SampledStore, count: number, seed = 1, only = bucket): Promise<string[]> {
  const keys = await sampleStoreKeys(store, new FakeEnv(seed), only, count, Number.POSITIVE_INFINITY);
  return keys.map(({ recordKey }) => Buffer.from(recordKey).toString());
}

test('samples the requested number of distinct keys, or all keys if there are fewer', async () => {
  const partitions = Array.from({ length: 40 }, (_, index) => names(index * 100, 100));
  for (const count of [1, 15, 16, 17, 300]) {
    const store = storeOf(partitions);
    const keys = await drawn(store, count);
    expect(new Set(keys).size).toBe(count);
    // A small sample must not read the whole store.
    expect(store.read()).toBeLessThanOrEqual(100 * Math.ceil(count / 16));
  }
  expect((await drawn(storeOf([names(0, 50)]), 300)).sort()).toEqual(names(0, 50).sort());
  expect(await drawn(storeOf([[], ['o1', 'aged1'], ['k1']]), 300)).toEqual(['k1']);
  expect(await drawn(storeOf([[], ['o1', 'aged1'], ['k1']]), 300, 1, other)).toEqual(['o1']);
  expect(await drawn(storeOf([]), 300)).toEqual([]);
});

test('samples all keys about equally often', async () => {
  const store = storeOf([names(0, 30), names(30, 30)]);
  const counts = new Map<string, number>();
  for (let seed = 1; seed <= 1_000; seed++) {
    for (const key of await drawn(store, 6, seed)) counts.set(key, (counts.get(key) ?? 0) + 1);
  }
  expect(counts.size).toBe(60);
  for (const count of counts.values()) {
    expect(count).toBeGreaterThan(50);
    expect(count).toBeLessThan(160);
  }
});

test('stops sampling at the deadline', async () => {
  const env = new FakeEnv();
  const store = storeOf([names(0, 1_000)]);
  expect(await sampleStoreKeys(store, env, bucket, 100, env.clock.monotonicMs())).toEqual([]);
});

const nowMicros = 1_700_000_000_000_000;

function record(...counters: readonly number[]): VersionedRecord {
  const newest = Math.max(...counters);
  const versions: Version[] = counters.map((counter) => ({
    dot: { replica: replicaId(counter), epoch: 1, counter: 1 },
    clock: [],
    value: new Uint8Array(),
    writtenAt: nowMicros - counter * 1_000_000,
    expiresAt: undefined,
    requestId: undefined,
  }));
  return { clock: versions.map(({ dot }) => dot), versions: versions.slice(0, newest) };
}

function views(
  ...responses: readonly (VersionedRecord | 'absent' | 'corrupt' | 'unreachable')[]
): ReplicaView[] {
  return responses.map((response, index) => ({
    node: nodeId(`n${index}`),
    response:
      response === 'unreachable'
        ? { kind: response, why: 'lost' }
        : typeof response === 'string'
          ? { kind: response }
          : { kind: 'found', record: response, bytes: 1 },
  }));
}

test.each([
  ['all equal', views(record(1), record(1), record(1)), { differ: false, lackedSinceMicros: undefined }],
  ['all absent', views('absent', 'absent'), { differ: false, lackedSinceMicros: undefined }],
  [
    'one replica is missing a version',
    views(record(1, 2), record(1), record(1, 2)),
    { differ: true, lackedSinceMicros: nowMicros - 2e6 },
  ],
  [
    'each replica is missing a different version',
    views(record(1), record(2), record(1, 2)),
    { differ: true, lackedSinceMicros: nowMicros - 2e6 },
  ],
  ['one has no record', views(record(3), 'absent'), { differ: true, lackedSinceMicros: nowMicros - 3e6 }],
  ['one is corrupt', views(record(1), 'corrupt'), { differ: true, lackedSinceMicros: nowMicros - 1e6 }],
  ['all are corrupt', views('corrupt', 'corrupt'), { differ: true, lackedSinceMicros: undefined }],
  ['one is unreachable', views(record(1), 'unreachable', 'absent'), 'unknown'],
])('%s', (_name, seen, expected) => {
  expect(compareViews(seen, bucket)).toEqual(expected);
});

test('counts divergent keys, and counts keys left at the deadline as unknown', async () => {
  const env = new FakeEnv();
  const responses = [
    views(record(1), record(1)),
    views(record(1), 'absent'),
    views(record(5), record(1)),
    views('unreachable', record(1)),
  ];
  const keys = responses.map((_, index) => ({ bucket, recordKey: Buffer.from([index]), bytes: 1 }));
  const coordination = { inspect: async (key: Uint8Array) => responses[key[0] as number] as ReplicaView[] };
  expect(await measureDivergence(coordination, env, keys, 1_000)).toEqual({
    sampled: 3,
    divergent: 2,
    unknown: 1,
    unansweredBy: ['n0'],
    oldestMs: 5_000,
  });
  expect(await measureDivergence(coordination, env, keys, 0)).toMatchObject({
    sampled: 0,
    unknown: 4,
    unansweredBy: [],
  });
  expect(await measureDivergence(coordination, env, [], 1_000)).toEqual({
    sampled: 0,
    divergent: 0,
    unknown: 0,
    unansweredBy: [],
    oldestMs: undefined,
  });
});

/** Measures equal replicas of keys with the given sizes. The second replica responds after `roundTripMs`. */
async function measureDistant(sizes: readonly number[], roundTripMs: number, timeoutMs = 5_000) {
  const env = new FakeEnv();
  const inFlight = { now: 0, most: 0 };
  const timedOut: ReplicaView = { node: nodeId('n1'), response: { kind: 'unreachable', why: 'timed-out' } };
  const inspect = async (_key: Uint8Array, _bucket: unknown, deadlineMs: number) => {
    const leftMs = deadlineMs - env.clock.monotonicMs();
    inFlight.most = Math.max(inFlight.most, ++inFlight.now);
    await new Promise<void>((resolve) => env.timers.after(Math.min(leftMs, roundTripMs), resolve));
    inFlight.now--;
    return leftMs < roundTripMs ? [...views(record(1)), timedOut] : views(record(1), record(1));
  };
  const keys = sizes.map((bytes) => ({ bucket, recordKey: Buffer.from('k'), bytes }));
  const measured = measureDivergence({ inspect }, env, keys, env.clock.monotonicMs() + timeoutMs);
  for (await setImmediate(); inFlight.now > 0; await setImmediate()) env.advance(100);
  return { ...(await measured), inFlightMax: inFlight.most };
}

const small = (count: number): number[] => Array(count).fill(100);
const large = (count: number): number[] => Array(count).fill(2 ** 20);

test('compares the default sample with a replica on another continent', async () => {
  expect(await measureDistant([...large(10), ...small(990)], 300)).toMatchObject({ sampled: 1_000 });
});

test('reads only a few large records at once', async () => {
  expect(await measureDistant(large(100), 100)).toMatchObject({ sampled: 100, inFlightMax: 16 });
});

test.each([1_000, 5_000])('does not name a replica that a timeout of %i ms cut off', async (timeoutMs) => {
  const { unknown, unansweredBy } = await measureDistant(small(10_000), 300, timeoutMs);
  expect(unknown).toBeGreaterThan(0);
  expect(unansweredBy).toEqual([]);
});

test('names a replica that never responds', async () => {
  expect(await measureDistant(small(1_000), 60_000)).toMatchObject({ sampled: 0, unansweredBy: ['n1'] });
});

test('the sample is unknown if the time runs out before the first key, but not if the store is empty', async () => {
  const env = new FakeEnv();
  const coordination = { inspect: async () => views(record(1), record(1)) };
  const measure = (keys: string[], timeoutMs: number) =>
    measureSample(
      { sampledStore: storeOf([keys]), coordination, env },
      bucket,
      10,
      env.clock.monotonicMs() + timeoutMs,
    );
  expect(await measure(['k'], 0)).toMatchObject({ sampled: 0, unknown: 10 });
  expect(await measure(['k'], 1_000)).toMatchObject({ sampled: 1, unknown: 0 });
  expect(await measure([], 1_000)).toMatchObject({ sampled: 0, unknown: 0 });
});
