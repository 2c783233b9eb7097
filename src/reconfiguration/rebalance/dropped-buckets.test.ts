import { expect, test } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { replace, wiredNode } from '../../../test/support/services/wired-node.ts';
import type { ClusterMap, DeletedBucket } from '../../core/cluster-map/cluster-map.ts';
import { unthrottled } from '../../core/rate-limit/throttle.ts';

const mapOf = (number: number, deleted?: readonly DeletedBucket[]): ClusterMap =>
  ({ number, ...(deleted && { deleted }) }) as ClusterMap;

/** Creates a node with `held` records of deleted buckets. */
async function nodeWith(held: number) {
  const env = new FakeEnv();
  const wired = await wiredNode({
    env,
    partitions: 1,
    // With the margin for late hints, a write ends within 15 seconds.
    settings: { 'timeouts.request_ms_max': 10_000 },
    prepare: ({ background }) => replace(background, { throttle: () => unthrottled }),
  });
  const { layout, store, droppedBuckets: buckets } = wired;
  const adopt = (map: ClusterMap): void => layout.adopt({ ...layout.map, ...map });
  adopt(mapOf(4));
  const node = { held, flushes: 0, dropped: [] as string[] };
  replace(store.records, {
    async *blocksWithin() {
      if (node.held > 0) yield [];
    },
    async *bucketEntries(_, name) {
      node.dropped = [name];
      while (node.held > 0) yield [Buffer.from(name), { kind: 'found', record: Uint8Array.of() }] as const;
    },
  });
  replace(store, { flush: async () => void node.flushes++ });
  replace(wired.replica, { discard: () => void node.held-- });
  replace(wired.trees, { mayHave: () => true });
  const pass = async (ms: number): Promise<void> => {
    for (let passed = 0; passed < ms; passed += 500) {
      env.advance(500);
      await new Promise(setImmediate);
    }
  };
  return { buckets, node, adopt, pass };
}

test('reports a bucket as dropped only after the last write that could create a hint', async () => {
  const { buckets, node, adopt, pass } = await nodeWith(3);
  buckets.start();
  expect(buckets.upTo).toBe(4);
  adopt(mapOf(5, [{ name: 'sessions', by: 5, isGone: false }]));
  await pass(2_000);
  // The records are dropped immediately to free disk space.
  expect([node.held, node.dropped, buckets.upTo]).toEqual([0, ['sessions'], 0]);
  await pass(11_000);
  node.held = 1;
  expect(buckets.upTo).toBe(0);
  await pass(5_000);
  expect([node.held, buckets.upTo]).toEqual([0, 5]);
  expect(node.flushes).toBeGreaterThan(0);
  adopt(mapOf(6, [{ name: 'sessions', by: 5, isGone: true }]));
  expect(buckets.upTo).toBe(6);
  await buckets.stop();
});

test('later deletions do not delay an earlier one', async () => {
  const { buckets, adopt, pass } = await nodeWith(0);
  const deleted: DeletedBucket[] = [];
  for (const by of [5, 6, 7, 8, 9]) {
    deleted.push({ name: `suite-${by}`, by, isGone: false });
    adopt(mapOf(by, [...deleted]));
    await pass(4_000);
  }
  expect(buckets.upTo).toBe(6);
  await buckets.stop();
});

test('a store that missed a deletion drops the keys before adopting the newer map', async () => {
  const { buckets, node } = await nodeWith(3);
  await buckets.prepare(mapOf(9, [{ name: 'sessions', by: 5, isGone: true }]));
  expect([node.held, node.dropped]).toEqual([0, ['sessions']]);
  node.dropped = [];
  await buckets.prepare(mapOf(9, [{ name: 'sessions', by: 5, isGone: false }]));
  expect(node.dropped).toEqual([]);
});

test('a shutdown does not let the node adopt the newer map before all keys are dropped', async () => {
  const { buckets, node } = await nodeWith(3);
  await buckets.stop();
  await buckets.prepare(mapOf(9, [{ name: 'sessions', by: 5, isGone: true }]));
  expect(node.held).toBe(0);
});
