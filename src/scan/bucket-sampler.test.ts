import { setImmediate } from 'node:timers/promises';
import { expect, test } from 'vitest';
import { FakeEnv } from '../../test/support/fakes/fake-env.ts';
import { partial } from '../../test/support/fakes/partial.ts';
import type { ClusterLayout } from '../config/cluster-layout.ts';
import { ClusterTime } from '../core/causality/cluster-time.ts';
import type { Logger } from '../observe/log.ts';
import type { StoredEntry } from '../storage/stores/record-store.ts';
import { BucketSampler } from './bucket-sampler.ts';

const entry: StoredEntry = [new Uint8Array(10), { kind: 'found', record: new Uint8Array(90) }];

/** The node stores all 64 partitions, and is the first replica of 32. Each block has 16 records. */
function samplerOf(
  blocksIn: (index: number) => number,
  monotonicMs = () => 0,
  buckets = ['carts'],
): BucketSampler {
  const placement = {
    ownedPartitions: () => [...Array(64).keys()],
    replicas: (partition: number) => (partition < 32 ? ['n1', 'n2'] : ['n2', 'n1']),
  };
  const classes = new Map(buckets.map((bucket) => [bucket, 2]));
  const layout = { self: { id: 'n1' }, partitions: 64, classes, placementFor: () => placement };
  return new BucketSampler({
    clusterTime: new ClusterTime({ monotonicMs, wallMicros: () => 0 }),
    env: partial({ clock: { monotonicMs, wallMicros: () => 0 }, timers: new FakeEnv().timers }),
    log: console as unknown as Logger,
    layout: layout as unknown as ClusterLayout,
    records: {
      async *blocksWithin(partitions) {
        for (const at of partitions.keys())
          for (let block = 0; block < blocksIn(at); block++) yield [{ at, entries: Array(16).fill(entry) }];
      },
    },
    throttle: { take: async () => {} },
    storeState: { worstOf: () => 'complete' },
  });
}

test.for([
  ['a small bucket in full', () => 1, { fraction: 0.5, keys: 512, bytes: 51_200 }],
  ['a part of a large bucket', () => 100, { fraction: 8 / 64, keys: 12_800 }],
  ['past a large key group', (at: number) => (at === 0 ? 1000 : 0), { fraction: 0.5, keys: 16_000 }],
  ['only complete partitions', () => 1500, { fraction: 2 / 64, keys: 48_000, isTruncated: false }],
  ['the start of a huge partition', () => 1e9, { keys: 65_536, isTruncated: true }],
] as const)('counts %s', async ([, blocksIn, expected]) => {
  const sampler = samplerOf(blocksIn);
  await expect.poll(() => sampler.read().samples).toMatchObject([expected]);
});

test('reuses its samples for ten seconds', async () => {
  let nowMs = 0;
  const sampler = samplerOf(Math.sign, () => nowMs);
  await expect.poll(() => sampler.read().isCounting).toBe(false);
  nowMs = 10_000;
  expect(sampler.read()).toEqual({ isCounting: true, samples: [] });
});

test.for([
  ['continues while it is being asked', true, ['carts', 'orders']],
  ['skips the remaining buckets once no client asks', false, ['carts']],
] as const)('%s', async ([, isAsked, expected]) => {
  let nowMs = 0;
  const sampler = samplerOf(Math.sign, () => nowMs, ['carts', 'orders']);
  const { samples } = sampler.read();
  nowMs = 90_000;
  if (isAsked) sampler.read();
  await setImmediate();
  expect(samples.map(({ bucket }) => bucket)).toEqual(expected);
  // An incomplete count is never reused.
  expect(sampler.read().isCounting).toBe(!isAsked);
});
