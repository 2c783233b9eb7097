import { crc32 } from 'node:zlib';
import { expect, test, vi } from 'vitest';
import { ControlledEngine } from '../../../test/support/fakes/controlled-engine.ts';
import {
  partitions,
  placeOf,
  settledLayout,
  type TreeLayout,
  TreeNode,
} from '../../../test/support/services/tree-node.ts';
import { partitionId } from '../../core/identity.ts';
import { stableOwnerClass } from '../../core/layout/owner-class.ts';
import { recordKeyOf } from '../../core/layout/record-key.ts';
import { partitionOf } from '../../core/layout/token.ts';
import { leavesPerPartition } from '../../core/merkle-tree.ts';
import { loadHash64 } from '../../env/xxhash.ts';
import type { RecordPlace } from '../../replica/record-cache.ts';
import { sealValue } from '../../storage/value-envelope.ts';

const hash64 = await loadHash64();
const synced = { sync: true };
const everything = Array.from({ length: partitions }, (_, id) => partitionId(id));
const [one, two, three] = [stableOwnerClass(1), stableOwnerClass(2), stableOwnerClass(3)];

function placeIn(bucket: string, key = 0): RecordPlace {
  const recordKey = recordKeyOf(bucket, Buffer.from(`key ${key}`));
  return { recordKey, partition: partitionOf(hash64(recordKey), partitions) };
}

/** A node that holds every partition and has records in each. `other` is a third bucket, which shares the tree of `three`. */
async function filledNode(): Promise<{ node: TreeNode; layout: TreeLayout; others: readonly RecordPlace[] }> {
  const layout = { ...settledLayout(), heldPartitions: () => everything, ownedPartitions: () => everything };
  layout.buckets.set('other', three);
  const node = await TreeNode.open(new ControlledEngine(), { layout });
  const others = Array.from({ length: 20 }, (_, key) => placeIn('other', key));
  for (let key = 0; key < 40; key++) await node.put(placeOf(key), 'value', synced);
  for (const place of others) await node.put(place, 'value', synced);
  return { node, layout, others };
}

async function restarted(node: TreeNode, layout: TreeLayout): Promise<TreeNode> {
  await node.rest();
  await node.trees.stop();
  return await TreeNode.open(node.engine, { layout });
}

function deleteBucket(node: TreeNode, layout: TreeLayout, name: string): void {
  layout.buckets.delete(name);
  layout.deleted.push({ name, by: 2, isGone: false });
  node.trees.layoutChanged();
}

function releaseNames(node: TreeNode, layout: TreeLayout): void {
  layout.deleted.push(...layout.deleted.splice(0).map((each) => ({ ...each, isGone: true })));
  node.trees.layoutChanged();
}

async function drop(node: TreeNode, places: readonly RecordPlace[]): Promise<void> {
  for (const place of places) node.pending.remove(place, () => true);
  await node.store.flush();
}

async function expectTrue(node: TreeNode): Promise<void> {
  await node.rest();
  expect(node.leaves()).toEqual(await node.leavesOnDisk());
  expect([node.repaired, node.errors]).toEqual([[], []]);
}

test.each([
  ['a replication factor that is in use', three],
  ['a new replication factor', one],
])('creating a bucket with %s reads nothing and keeps the saved trees', async (_, ownerClass) => {
  const { node: first, layout } = await filledNode();
  const node = await restarted(first, layout);
  const reads = vi.spyOn(node.engine, 'entries');
  layout.buckets.set('new', ownerClass);
  node.trees.layoutChanged();
  expect([node.trees.ready(three), node.trees.ready(ownerClass)]).toEqual([true, true]);
  await node.rest();
  expect(reads).not.toHaveBeenCalled();
  expect(node.trees.progress.stored).toBe(partitions);

  await node.put(placeIn('new'), 'value', synced);
  const next = await restarted(node, layout);
  expect(next.trees.progress).toMatchObject({ unbuilt: 0, waiting: 0, stored: partitions });
  await expectTrue(next);
});

test('the saved trees stay valid if the configuration gains an empty bucket', async () => {
  const { node, layout } = await filledNode();
  layout.buckets.set('new', one);
  const next = await restarted(node, layout);
  expect(next.trees.progress).toMatchObject({ unbuilt: 0, waiting: 0 });
  await expectTrue(next);
});

test.each(['at runtime', 'after a restart', 'in the configuration'])(
  'a bucket that is created %s gets the records that are already on disk',
  async (when) => {
    const { node: first, layout } = await filledNode();
    await first.put(placeIn('early'), 'value', synced);
    if (when === 'in the configuration') layout.buckets.set('early', two);
    const node = when === 'at runtime' ? first : await restarted(first, layout);
    layout.buckets.set('early', two);
    node.trees.layoutChanged();
    await expectTrue(node);
    expect(node.trees.progress.rebuilt).toBe(1);
  },
);

test('a bucket that was removed from the configuration gets its records back', async () => {
  const { node: first, layout } = await filledNode();
  layout.buckets.delete('other');
  const second = await restarted(first, layout);
  await expectTrue(second);
  const node = await restarted(second, layout);
  layout.buckets.set('other', two);
  node.trees.layoutChanged();
  await expectTrue(node);
});

test('a bucket that is created during a rebuild gets the records that the rebuild has passed', async () => {
  const { node, layout } = await filledNode();
  const place = placeIn('early');
  await node.records.write(place.partition, place.recordKey, Buffer.from('restored'), synced);
  const next = await TreeNode.load(node.engine, { layout });
  const entries = next.records.entries.bind(next.records);
  next.records.entries = async function* (partition) {
    yield* entries(partition);
    if (partition !== place.partition || layout.buckets.has('early')) return;
    layout.buckets.set('early', two);
    next.trees.layoutChanged();
  };
  next.trees.start();
  await expectTrue(next);
  expect(layout.buckets.has('early')).toBe(true);
});

test.each([
  ['an unknown format', Uint8Array.of(100, 0, 0, 0, 0, 0, 0)],
  ['a truncated history', Uint8Array.of(9, 0)],
  ['a truncated linearizable history', Uint8Array.of(5, 32)],
])('a record with %s does not stop a rebuild', async (_, record) => {
  const { node, layout } = await filledNode();
  const { partition, recordKey } = placeIn('other');
  await node.records.write(partition, recordKey, record, synced);
  await expectTrue(await TreeNode.open(node.engine, { layout }));
});

test('deleting a bucket and creating it again never makes a tree incomplete', async () => {
  const { node, layout, others } = await filledNode();
  deleteBucket(node, layout, 'other');
  expect(node.trees.ready(three)).toBe(true);
  const leaves = Array.from({ length: leavesPerPartition }, (_, leaf) => leaf);
  for (const { partition, recordKey } of others) {
    const { entries } = await node.trees.leafEntries(three, partition, leaves, new Uint8Array(), 100);
    expect(entries.filter(({ key }) => Buffer.from(key).equals(recordKey))).toEqual([]);
  }
  await drop(node, others);
  await expectTrue(node);
  releaseNames(node, layout);
  layout.buckets.set('other', two);
  node.trees.layoutChanged();
  await expectTrue(node);
  expect(node.trees.progress.rebuilt).toBe(0);
});

test('deleting the last bucket of a replication factor rereads nothing, even if that factor returns', async () => {
  const { node, layout } = await filledNode();
  deleteBucket(node, layout, 'two');
  layout.buckets.set('new', two);
  node.trees.layoutChanged();
  await drop(node, [placeOf(0), placeOf(2)]);
  await expectTrue(node);
  expect(node.trees.progress.rebuilt).toBe(0);
});

test.each<[string, (node: TreeNode, layout: TreeLayout) => Promise<TreeNode | undefined>]>([
  ['the node restarts', restarted],
  ['a partition is reread', async (node) => void (await node.trees.rebuild(partitionId(0)))],
  ['its name is released', async (node, layout) => void releaseNames(node, layout)],
  ['its owner class is transferred', async (node) => void (await node.empty(partitionId(0), three))],
])('the trees stay correct if a deleted bucket still has records when %s', async (_, interrupt) => {
  const { node: first, layout, others } = await filledNode();
  deleteBucket(first, layout, 'other');
  await drop(first, others.slice(0, 3));
  const node = (await interrupt(first, layout)) ?? first;
  await drop(node, others.slice(3));
  await expectTrue(node);
});

test('rebuilds the trees that are saved in an unknown format', async () => {
  const { node, layout } = await filledNode();
  await node.trees.stop();
  for (const partition of everything) {
    const key = Uint8Array.of(4, 0, partition);
    await node.engine.write(
      [{ kind: 'put', key, value: sealValue(crc32, key, Uint8Array.of(1, 0)) }],
      synced,
    );
  }
  const next = await TreeNode.open(node.engine, { layout });
  await expectTrue(next);
  expect(next.leaves()).toEqual(node.leaves());
});
