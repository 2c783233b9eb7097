/**
 * Checks that incrementally maintained Merkle trees match a full disk scan after random writes, removals, rebuilds, map changes,
 * crashes and power failures. A persisted tree must never be stale after a crash.
 */

import fc from 'fast-check';
import { expect, test } from 'vitest';
import { partitionId } from '../../src/core/identity.ts';
import { stableOwnerClass } from '../../src/core/layout/owner-class.ts';
import { bucketNameOf, recordKeyOf } from '../../src/core/layout/record-key.ts';
import { partitionOf } from '../../src/core/layout/token.ts';
import { loadHash64 } from '../../src/env/xxhash.ts';
import { LossyEngine } from '../support/fakes/lossy-engine.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import {
  type BucketPlace,
  partitions,
  self,
  settledLayout,
  type TreeLayout,
  TreeNode,
} from '../support/services/tree-node.ts';

const hash64 = await loadHash64();

type Step =
  | { readonly kind: 'put'; readonly key: number; readonly sync: boolean; readonly wait: boolean }
  | { readonly kind: 'remove'; readonly key: number }
  | { readonly kind: 'drop'; readonly key: number }
  | { readonly kind: 'ticks'; readonly count: number }
  | { readonly kind: 'look' }
  | { readonly kind: 'read-again'; readonly partition: number }
  | { readonly kind: 'empty'; readonly partition: number; readonly replication: number }
  | { readonly kind: 'map'; readonly held: readonly number[]; readonly buckets: (typeof bucketSets)[number] }
  | { readonly kind: 'crash'; readonly by: 'kill' | 'power' }
  | { readonly kind: 'restart' };

/** The replication factors of the two buckets and of an optional third. */
const bucketSets = [
  { two: 2, three: 3 },
  { two: 2, three: 3, new: 3 },
  { two: 2, three: 3, new: 1 },
  { two: 3, three: 3 },
  { three: 3 },
] as const;
const everyBucket = { buckets: new Map(['two', 'three', 'new'].map((name) => [name, stableOwnerClass(3)])) };
const everything = Array.from({ length: partitions }, (_, id) => partitionId(id));

const key = fc.nat({ max: 40 });
const step: fc.Arbitrary<Step> = fc.oneof(
  {
    weight: 12,
    arbitrary: fc.record({ kind: fc.constant('put'), key, sync: fc.boolean(), wait: fc.boolean() }),
  },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('remove'), key }) },
  { weight: 3, arbitrary: fc.record({ kind: fc.constant('drop'), key }) },
  { weight: 6, arbitrary: fc.record({ kind: fc.constant('ticks'), count: fc.integer({ min: 1, max: 12 }) }) },
  { weight: 4, arbitrary: fc.record({ kind: fc.constant('look') }) },
  {
    weight: 3,
    arbitrary: fc.record({ kind: fc.constant('read-again'), partition: fc.nat({ max: partitions - 1 }) }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      kind: fc.constant('empty'),
      partition: fc.nat({ max: partitions - 1 }),
      replication: fc.constantFrom(2, 3),
    }),
  },
  {
    weight: 2,
    arbitrary: fc.record({
      kind: fc.constant('map'),
      held: fc.subarray(everything),
      buckets: fc.constantFrom(...bucketSets),
    }),
  },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('crash'), by: fc.constantFrom('kill', 'power') }) },
  { weight: 1, arbitrary: fc.record({ kind: fc.constant('restart') }) },
);

/** Returns the current place of the numbered key, or `undefined` if its bucket doesn't exist. */
function placeIn({ buckets }: Pick<TreeLayout, 'buckets'>, key: number): BucketPlace | undefined {
  const names = ['two', 'three', 'new'];
  const name = names[key % names.length] as string;
  const replication = buckets.get(name);
  if (replication === undefined) return undefined;
  const recordKey = recordKeyOf(name, new TextEncoder().encode(`key ${key}`));
  return { recordKey, partition: partitionOf(hash64(recordKey), partitions), bucket: { replication } };
}

async function ticks(count: number): Promise<void> {
  for (let i = 0; i < count; i++) await new Promise((resolve) => setImmediate(resolve));
}

/** Checks the persisted trees against the records in the same engine. */
async function expectStoredIsTrue(engine: LossyEngine, layout: TreeLayout): Promise<number> {
  const node = await TreeNode.load(engine, { layout });
  const { unbuilt, stored, partitions: owned } = node.trees.progress;
  const truth = await node.leavesOnDisk();
  // Loads the persisted trees and rebuilds the missing ones.
  node.trees.start();
  await node.rest();
  expect(node.leaves()).toEqual(truth);
  expect(node.repaired).toEqual([]);
  expect(unbuilt === 0 || stored + unbuilt === owned).toBe(true);
  return stored;
}

test('the trees match a full disk scan', { tags: 'gate' }, async () => {
  let storedAfterCrashes = 0;
  await fc.assert(
    fc.asyncProperty(fc.array(step, { minLength: 20, maxLength: 150 }), fc.nat(), async (steps, seed) => {
      const random = new SeededRandom(seed);
      let engine = new LossyEngine();
      const layout = settledLayout();
      let node = await TreeNode.open(engine, { layout });
      let writes: Promise<void>[] = [];
      const settle = async (): Promise<void> => {
        await Promise.all(writes);
        writes = [];
        // A deleted bucket stays in its tree until its name is released.
        layout.deleted.length = 0;
        node.trees.layoutChanged();
        await node.rest();
        expect(node.leaves()).toEqual(await node.leavesOnDisk());
        for (const partition of everything) {
          for await (const [recordKey] of node.records.entries(partition))
            expect(node.trees.mayHave(partition, bucketNameOf(recordKey))).toBe(true);
        }
        expect(node.errors).toEqual([]);
        // A rebuild during concurrent writes matches the incrementally maintained tree.
        expect(node.repaired).toEqual([]);
      };
      for (const now of steps) {
        switch (now.kind) {
          case 'put': {
            const place = placeIn(layout, now.key);
            if (place === undefined) break;
            const written = node.put(place, `value of ${now.key}`, now);
            if (now.wait) await written;
            else writes.push(written);
            break;
          }
          case 'remove': {
            const place = placeIn(layout, now.key);
            const removed = place && node.pending.remove(place, () => true);
            if (removed?.kind === 'removed') writes.push(removed.stored);
            break;
          }
          case 'drop':
            // This also removes the records of deleted buckets.
            node.pending.discard(placeIn(everyBucket, now.key) as BucketPlace);
            writes.push(node.store.flush());
            break;
          case 'empty':
            // The partition must have no concurrent writes.
            await Promise.all(writes);
            writes = [];
            await node.empty(partitionId(now.partition), now.replication);
            break;
          case 'ticks':
            await ticks(now.count);
            break;
          case 'look':
            node.fire('store');
            break;
          case 'read-again':
            void node.trees.rebuild(partitionId(now.partition)).catch(() => undefined);
            break;
          case 'map':
            layout.heldPartitions = (replication, member) =>
              // A node holds fewer partitions with two replicas than with three.
              member === self ? now.held.slice(replication === 2 ? 1 : 0).map(partitionId) : everything;
            layout.ownedPartitions = () => everything;
            layout.deleted.length = 0;
            for (const name of everyBucket.buckets.keys())
              if (!(name in now.buckets)) layout.deleted.push({ name, by: 2, isGone: false });
            layout.buckets.clear();
            for (const [name, replication] of Object.entries(now.buckets)) {
              layout.buckets.set(name, stableOwnerClass(replication));
            }
            node.trees.layoutChanged();
            break;
          case 'crash': {
            engine = await engine.crash(now.by, () => random.percent(50));
            writes = [];
            storedAfterCrashes += await expectStoredIsTrue(await engine.crash('kill', () => true), layout);
            engine = await engine.crash('kill', () => true);
            node = await TreeNode.open(engine, { layout });
            break;
          }
          case 'restart': {
            await settle();
            await node.trees.stop();
            await node.store.flush();
            engine = await engine.crash('power', () => false);
            node = await TreeNode.load(engine, { layout });
            expect(node.trees.progress.unbuilt).toBe(0);
            expect(node.leaves()).toEqual(await node.leavesOnDisk());
            node.trees.start();
            break;
          }
        }
      }
      await settle();
    }),
    { numRuns: 200 },
  );
  // The test proves nothing unless persisted trees survived crashes.
  expect(storedAfterCrashes).toBeGreaterThan(100);
});
