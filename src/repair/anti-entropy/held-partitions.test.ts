import { expect, test } from 'vitest';
import { ControlledEngine } from '../../../test/support/fakes/controlled-engine.ts';
import {
  partitions,
  peers,
  placeOf,
  self,
  settledLayout,
  type TreeLayout,
  TreeNode,
} from '../../../test/support/services/tree-node.ts';
import { partitionId } from '../../core/identity.ts';
import { stableOwnerClass } from '../../core/layout/owner-class.ts';
import { recordKeyOf } from '../../core/layout/record-key.ts';
import { partitionOf } from '../../core/layout/token.ts';
import { loadHash64 } from '../../env/xxhash.ts';

const hash64 = await loadHash64();
const synced = { sync: true };
const allTrees = { from: Uint8Array.of(4), to: Uint8Array.of(5) };
const everything = Array.from({ length: partitions }, (_, id) => partitionId(id));
const [peer] = peers as [(typeof peers)[number]];

/** This node holds the partitions of `held`, and all others hold everything. */
function layoutOf(held: { now: readonly number[] }): TreeLayout {
  const heldPartitions: TreeLayout['heldPartitions'] = (_, node) =>
    node === self ? held.now.map(partitionId) : everything;
  return { ...settledLayout(), heldPartitions, ownedPartitions: () => everything };
}

/** Writes records to every partition, including those that this node doesn't hold. */
async function fill(node: TreeNode, from = 0): Promise<void> {
  for (let key = from; key < from + 60; key++) await node.put(placeOf(key), `value ${key}`, synced);
}

async function expectTrue(node: TreeNode): Promise<void> {
  await node.rest();
  expect(node.leaves()).toEqual(await node.leavesOnDisk());
  expect(node.repaired).toEqual([]);
  expect(node.errors).toEqual([]);
}

async function storedCopies(engine: ControlledEngine): Promise<readonly number[]> {
  const ids: number[] = [];
  for await (const [key] of engine.entries(allTrees)) ids.push(key[2] as number);
  return ids;
}

test('a new map keeps the trees of remaining partitions, builds new ones and drops the rest', async () => {
  const engine = new ControlledEngine();
  const held = { now: [0, 1] };
  const node = await TreeNode.open(engine, { layout: layoutOf(held) });
  await fill(node);
  for (let poll = 0; poll < 2; poll++) {
    node.fire('store');
    await node.rest();
    await node.store.flush();
  }
  expect(await storedCopies(engine)).toEqual([0, 1]);
  const sharedBefore = node.trees.sharedPartitions(peer, stableOwnerClass(3), 'held');
  expect(sharedBefore).toEqual([0, 1]);

  held.now = [1, 2, 3];
  node.trees.layoutChanged();
  expect(node.trees.ready(3)).toBe(false);
  expect(node.trees.progress).toMatchObject({ partitions: 3, unbuilt: 2, stored: 1 });
  expect(node.trees.sharedPartitions(peer, stableOwnerClass(3), 'held')).toEqual([1, 2, 3]);
  // Writes continue while the new partitions are read.
  await fill(node, 30);
  await expectTrue(node);
  expect(node.trees.progress.rebuilt).toBe(2);
  await node.store.flush();
  expect(await storedCopies(engine)).toEqual([]);

  // When the first partition returns, its trees include the writes made while it was untracked.
  held.now = [0, 1, 2, 3];
  node.trees.layoutChanged();
  await expectTrue(node);
  expect(node.trees.progress.rebuilt).toBe(3);
});

test('exchanges during a membership change do not send transferred data back', async () => {
  // Both nodes held partition 1, but the peer no longer owns it.
  const layout = layoutOf({ now: [0, 1] });
  layout.ownedPartitions = (_, node) => (node === peer ? [0, 2, 3] : [0]).map(partitionId);
  const node = await TreeNode.open(new ControlledEngine(), { layout });
  expect(node.trees.sharedPartitions(peer, stableOwnerClass(3), 'held')).toEqual([0]);
  expect(node.trees.sharedPartitions(peer, stableOwnerClass(3), 'held-by-peer')).toEqual([0]);
  expect(node.trees.sharedPartitions(peer, stableOwnerClass(3), 'owned')).toEqual([0]);
  layout.ownedPartitions = (_, node) => (node === peer ? [0, 1, 2, 3] : [0]).map(partitionId);
  node.trees.layoutChanged();
  expect(node.trees.sharedPartitions(peer, stableOwnerClass(3), 'held')).toEqual([0, 1]);
  expect(node.trees.sharedPartitions(peer, stableOwnerClass(3), 'held-by-peer')).toEqual([0]);
});

test('builds correct trees for a partition that is added, removed and added again during a rebuild', async () => {
  const held = { now: [0] };
  const node = await TreeNode.open(new ControlledEngine(), { layout: layoutOf(held) });
  await fill(node);
  for (const now of [[0, 1, 2], [2], [1, 2, 3]]) {
    held.now = now;
    node.trees.layoutChanged();
    const { promise, resolve } = Promise.withResolvers<void>();
    setImmediate(resolve);
    await promise;
    await node.put(placeOf(7), `value of ${now.join()}`, synced);
  }
  await expectTrue(node);
  held.now = [];
  node.trees.layoutChanged();
  // The periodic rebuild first has no partitions to read, and then has some again.
  node.fire('rebuild');
  held.now = [0, 1, 2, 3];
  node.trees.layoutChanged();
  await expectTrue(node);
  const { rebuilt } = node.trees.progress;
  node.fire('rebuild');
  await node.rest();
  expect(node.trees.progress.rebuilt).toBe(rebuilt + 1);
});

test('a new bucket has trees immediately, and only partitions with old records of that name are reread', async () => {
  const layout = layoutOf({ now: [0, 1, 2, 3] });
  const engine = new ControlledEngine();
  const node = await TreeNode.open(engine, { layout });
  await fill(node);
  await node.rest();
  const { rebuilt } = node.trees.progress;
  layout.buckets.set('one', stableOwnerClass(1));
  node.trees.layoutChanged();
  expect(node.trees.ownerClasses).toEqual([1, 2, 3]);
  await expectTrue(node);
  expect(node.trees.progress.rebuilt).toBe(rebuilt);

  // This record was left by an earlier bucket with the same name.
  const recordKey = recordKeyOf('old', new TextEncoder().encode('key'));
  const partition = partitionOf(hash64(recordKey), partitions);
  await node.put({ recordKey, partition }, 'left', synced);
  layout.buckets.set('old', stableOwnerClass(2));
  node.trees.layoutChanged();
  await expectTrue(node);
  expect(node.trees.progress.rebuilt).toBe(rebuilt + 1);
});

test('removes records from their trees when their bucket is deleted or changes its replication factor', async () => {
  const layout = layoutOf({ now: [0, 1, 2, 3] });
  const engine = new ControlledEngine();
  const node = await TreeNode.open(engine, { layout });
  await fill(node);
  await node.trees.stop();
  const next = await TreeNode.open(engine, { layout });
  expect(next.trees.progress.stored).toBe(partitions);
  layout.buckets.set('two', stableOwnerClass(4));
  next.trees.layoutChanged();
  expect(next.trees.ownerClasses).toEqual([3, 4]);
  await expectTrue(next);
  layout.buckets.delete('two');
  next.trees.layoutChanged();
  await expectTrue(next);
  expect(next.trees.ownerClasses).toEqual([3]);
  // Trees stored under the old rules would be trusted if those rules returned.
  await next.store.flush();
  expect(await storedCopies(engine)).toEqual([]);
});
