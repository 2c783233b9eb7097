import { expect, test } from 'vitest';
import { ControlledEngine } from '../../../test/support/fakes/controlled-engine.ts';
import {
  type BucketPlace,
  isReplicaOf,
  partitions,
  peers,
  placeOf,
  self,
  settledLayout,
  TreeNode,
} from '../../../test/support/services/tree-node.ts';
import { nodeId, partitionId } from '../../core/identity.ts';
import { stableOwnerClass } from '../../core/layout/owner-class.ts';
import { leafOf, leavesPerPartition, type TreeLevel } from '../../core/merkle-tree.ts';
import { digest64, loadHash64 } from '../../env/xxhash.ts';
import type { ListedKey } from '../core/listing-difference.ts';

const hash64 = await loadHash64();
const synced = { sync: true };
const allLeaves = Array.from({ length: leavesPerPartition }, (_, leaf) => leaf);
const allRecords = { from: Uint8Array.of(1), to: Uint8Array.of(2) };
const allTrees = { from: Uint8Array.of(4), to: Uint8Array.of(5) };
const nothing = new Uint8Array();
const [peer] = peers as [(typeof peers)[number]];

/** Returns keys in partitions that this node replicates. */
function places(count: number): readonly BucketPlace[] {
  return Array.from({ length: count }, (_, key) => placeOf(key)).filter(isReplicaOf);
}

async function fill(node: TreeNode, all: readonly BucketPlace[]): Promise<void> {
  await Promise.all(all.map((place, i) => node.put(place, `value ${i}`, synced)));
}

function flipBit(value: Uint8Array): Uint8Array {
  const flipped = value.slice();
  flipped[0] = (flipped[0] as number) ^ 1;
  return flipped;
}

async function expectTrue(node: TreeNode): Promise<void> {
  await node.rest();
  expect(node.leaves()).toEqual(await node.leavesOnDisk());
}

async function count(engine: ControlledEngine, range: typeof allTrees): Promise<number> {
  let entries = 0;
  for await (const _ of engine.entries(range)) entries++;
  return entries;
}

test('an empty store is ready immediately, and any other store once its records are read', async () => {
  const engine = new ControlledEngine();
  const node = await TreeNode.load(engine);
  expect(node.trees.ready(3)).toBe(true);
  await fill(node, places(100));

  const next = await TreeNode.load(engine);
  expect(next.trees.ready(2)).toBe(false);
  expect(
    Buffer.from(next.trees.hashes(peer, stableOwnerClass(3), 'held', 2, [0]) ?? []).toString('hex'),
  ).toContain('f'.repeat(16));
  next.trees.start();
  await expectTrue(next);
  expect(next.trees.ready(2)).toBe(true);
  expect(next.leaves()).toEqual(node.leaves());
  expect(next.trees.progress).toMatchObject({ keysRead: places(100).length, repaired: 0 });
});

test('reads nothing after a clean stop, and removes the stored trees before the first write to a partition', async () => {
  const engine = new ControlledEngine();
  const node = await TreeNode.open(engine);
  await fill(node, places(100));
  await node.trees.stop();
  expect(await count(engine, allTrees)).toBe(partitions);

  const next = await TreeNode.open(engine);
  expect(next.trees.progress).toMatchObject({ unbuilt: 0, waiting: 0, stored: partitions });
  expect(next.leaves()).toEqual(node.leaves());
  const [place] = places(100) as [BucketPlace];
  const { syncedWrites } = engine;
  await next.put(place, 'new', { sync: false });
  // There was one batch, synced because it removes the stored trees.
  expect(engine.syncedWrites).toBe(syncedWrites + 1);
  expect(await count(engine, allTrees)).toBe(partitions - 1);
  expect(next.trees.progress.stored).toBe(partitions - 1);
  await next.put(place, 'newer', { sync: false });
  expect(engine.syncedWrites).toBe(syncedWrites + 1);
  await expectTrue(next);
});

test('saves the trees of a partition once it is idle', async () => {
  const node = await TreeNode.open(new ControlledEngine());
  await fill(node, places(100));
  node.fire('store');
  await node.rest();
  // The partitions were written since the previous idle check.
  expect(node.trees.progress.stored).toBe(0);
  node.fire('store');
  await node.rest();
  await node.store.flush();
  expect(node.trees.progress.stored).toBe(partitions);
});

test('ignores and removes stored trees that are corrupt', async () => {
  const engine = new ControlledEngine();
  const node = await TreeNode.open(engine);
  await fill(node, places(100));
  await node.trees.stop();
  await engine.replace(allTrees, flipBit);
  const next = await TreeNode.load(engine);
  expect(next.trees.progress).toMatchObject({ unbuilt: partitions, stored: 0 });
  expect(await count(engine, allTrees)).toBe(0);
  next.trees.start();
  await expectTrue(next);
});

test('keeps the tree correct when a key with undetected corruption is written during a rebuild', async () => {
  const engine = new ControlledEngine();
  const node = await TreeNode.open(engine);
  const all = places(800);
  await fill(node, all);
  await node.rest();
  const [first] = all as [BucketPlace];
  // Pick the key that the rebuild reaches last, so that the write comes first.
  const last = all
    .filter(({ partition }) => partition === first.partition)
    .sort((a, b) => Buffer.compare(a.recordKey, b.recordKey))
    .at(-1) as BucketPlace;
  const isLast = (engineKey: Uint8Array): boolean =>
    Buffer.from(engineKey.subarray(3)).equals(Buffer.from(last.recordKey));
  await engine.replace(allRecords, (value, engineKey) => (isLast(engineKey) ? flipBit(value) : value));
  const read = node.trees.rebuild(first.partition);
  while (!node.trees.isWalked(first.partition)) await new Promise((resolve) => setImmediate(resolve));
  await node.put(last, 'new', synced);
  await read;
  await expectTrue(node);
});

test('drops a record from its tree once it is found corrupt, and restores it after a repair', async () => {
  const engine = new ControlledEngine();
  const node = await TreeNode.open(engine);
  const all = places(60);
  await fill(node, all);
  const before = node.leaves();
  const [place] = all as [BucketPlace];
  const bytes = node.records.read(place.partition, place.recordKey);
  const key = Buffer.from(place.recordKey);
  const isPlace = (engineKey: Uint8Array): boolean => Buffer.from(engineKey.subarray(3)).equals(key);
  await engine.replace(allRecords, (value, engineKey) => (isPlace(engineKey) ? flipBit(value) : value));
  expect(node.leaves()).toEqual(before);
  expect(node.records.read(place.partition, place.recordKey)).toEqual({ kind: 'corrupt' });
  await expectTrue(node);
  expect(node.leaves()).not.toEqual(before);
  expect(node.repaired).toEqual([place.partition]);
  const listed = await listing(node, place);
  expect(listed.find((entry) => key.equals(entry.key))?.digest).toHaveLength(0);
  await node.rest();

  // A known corrupt record doesn't trigger more rebuilds.
  const { rebuilt } = node.trees.progress;
  node.records.read(place.partition, place.recordKey);
  await node.rest();
  expect(node.trees.progress.rebuilt).toBe(rebuilt);

  expect(bytes.kind).toBe('found');
  await node.put(place, 'value 0', synced);
  await expectTrue(node);
});

test('drops a second corrupt record from its tree while the first awaits repair', async () => {
  const engine = new ControlledEngine();
  const node = await TreeNode.open(engine);
  const all = places(60);
  await fill(node, all);
  const { partition } = all[0] as BucketPlace;
  for (const { recordKey } of all.filter((place) => place.partition === partition).slice(0, 2)) {
    const key = Buffer.from(recordKey);
    await engine.replace(allRecords, (value, engineKey) =>
      Buffer.from(engineKey.subarray(3)).equals(key) ? flipBit(value) : value,
    );
    expect(node.records.read(partition, recordKey)).toEqual({ kind: 'corrupt' });
    await expectTrue(node);
  }
});

async function listing(node: TreeNode, place: BucketPlace): Promise<readonly ListedKey[]> {
  const { replication } = place.bucket;
  const { entries } = await node.trees.leafEntries(
    stableOwnerClass(replication),
    place.partition,
    allLeaves,
    nothing,
    10_000,
  );
  return entries;
}

test('lists the keys of the given leaves and replication factor in pages, omitting aged tombstones', async () => {
  let aged: Buffer | undefined;
  const node = await TreeNode.open(new ControlledEngine(), {
    isAged: (recordKey) => aged?.equals(recordKey) ?? false,
  });
  const all = places(200);
  await fill(node, all);
  const [first] = all as [BucketPlace];
  const inPartition = all.filter(
    ({ partition, bucket }) =>
      partition === first.partition && bucket.replication === first.bucket.replication,
  );
  const sorted = inPartition.map(({ recordKey }) => Buffer.from(recordKey)).sort(Buffer.compare);
  const { replication } = first.bucket;
  const whole = await listing(node, first);
  expect(whole.map(({ key }) => Buffer.from(key))).toEqual(sorted);
  for (const { key: recordKey, digest } of whole) {
    const read = node.records.read(first.partition, recordKey);
    expect(read.kind === 'found' && digest).toEqual(read.kind === 'found' && digest64(read.record));
  }

  const paged: Buffer[] = [];
  for (let after: Uint8Array = nothing; ; ) {
    const page = await node.trees.leafEntries(
      stableOwnerClass(replication),
      first.partition,
      allLeaves,
      after,
      3,
    );
    paged.push(...page.entries.map(({ key }) => Buffer.from(key)));
    expect(page.more).toBe(paged.length < sorted.length);
    if (!page.more) break;
    expect(page.entries).toHaveLength(3);
    after = page.entries.at(-1)?.key ?? nothing;
  }
  expect(paged).toEqual(sorted);

  const leaf = leafOf(hash64(first.recordKey), partitions);
  const ofLeaf = await node.trees.leafEntries(
    stableOwnerClass(replication),
    first.partition,
    [leaf],
    nothing,
    100,
  );
  expect(ofLeaf.entries.map(({ key }) => Buffer.from(key))).toEqual(
    sorted.filter((recordKey) => leafOf(hash64(recordKey), partitions) === leaf),
  );
  aged = sorted[0];
  expect((await listing(node, first)).map(({ key }) => Buffer.from(key))).toEqual(sorted.slice(1));
  expect(await node.trees.leafEntries(stableOwnerClass(7), first.partition, allLeaves, nothing, 10)).toEqual({
    entries: [],
    more: false,
  });
});

test('both nodes agree on their shared partitions, and invalid requests get no hashes', async () => {
  const node = await TreeNode.open(new ControlledEngine());
  const everything = Array.from({ length: partitions }, (_, id) => partitionId(id));
  expect(node.trees.ownerClasses).toEqual([2, 3]);
  expect(node.trees.sharedPartitions(peer, stableOwnerClass(3), 'held')).toEqual(everything);
  expect(node.trees.sharedPartitions(peer, stableOwnerClass(3), 'held')).toBe(
    node.trees.sharedPartitions(peer, stableOwnerClass(3), 'held'),
  );
  expect(node.trees.sharedPartitions(peer, stableOwnerClass(4), 'held')).toEqual([]);
  expect(node.trees.sharedPartitions(self, stableOwnerClass(3), 'held')).toEqual([]);
  expect(node.trees.sharedPartitions(nodeId('stranger'), stableOwnerClass(3), 'held')).toEqual([]);
  const ask = (replication: number, level: TreeLevel, parents: readonly number[]): number | undefined =>
    node.trees.hashes(peer, stableOwnerClass(replication), 'held', level, parents)?.length;
  expect(ask(3, 0, [])).toBe(8);
  expect(ask(4, 0, [])).toBeUndefined();
  expect(ask(3, 2, [1])).toBeUndefined();
  expect(node.trees.hashes(nodeId('stranger'), stableOwnerClass(3), 'held', 3, [0])).toBeUndefined();
});

test('removes a record only if allowed and no write is pending, and a later write starts from scratch', async () => {
  const engine = new ControlledEngine();
  const node = await TreeNode.open(engine);
  const [place, absent] = places(10) as [BucketPlace, BucketPlace];
  const { pending } = node;
  expect(pending.remove(absent, () => true)).toEqual({ kind: 'absent' });
  engine.hold();
  const written = node.put(place, 'value', synced);
  // A write is pending.
  expect(pending.remove(place, () => true)).toEqual({ kind: 'kept' });
  engine.release();
  await written;
  expect(pending.remove(place, () => false)).toEqual({ kind: 'kept' });
  engine.hold();
  const removed = pending.remove(place, ({ versions }) => versions.length === 1);
  expect(removed.kind).toBe('removed');
  expect(pending.current(place.partition, place.recordKey)).toEqual({ kind: 'absent' });
  const again = node.put(place, 'anew', synced);
  engine.release();
  await again;
  expect(pending.stored(place.partition, place.recordKey).kind).toBe('found');
  await expectTrue(node);
  const last = pending.remove(place, () => true);
  if (last.kind === 'removed') await last.stored;
  expect(node.records.read(place.partition, place.recordKey)).toEqual({ kind: 'absent' });
  await expectTrue(node);
  expect(Buffer.from(node.trees.hashes(peer, stableOwnerClass(3), 'held', 0, []) as Uint8Array)).toEqual(
    Buffer.alloc(8),
  );
});

test('the periodic rebuild covers every partition', async () => {
  const node = await TreeNode.open(new ControlledEngine());
  await fill(node, places(50));
  await node.rest();
  const { rebuilt, keysRead } = node.trees.progress;
  for (let turn = 0; turn < partitions; turn++) {
    node.fire('rebuild');
    await node.rest();
  }
  expect(node.trees.progress.rebuilt - rebuilt).toBe(partitions);
  expect(node.trees.progress.keysRead - keysRead).toBe(places(50).length);
  expect(node.repaired).toEqual([]);
});

test('leaves no trace in the trees of a record removed between a replication change and the rebuild', async () => {
  const layout = settledLayout();
  const engine = new ControlledEngine();
  const node = await TreeNode.open(engine, { layout });
  const place = places(20).find(({ bucket }) => bucket.replication === 2) as BucketPlace;
  await node.put(place, 'value', synced);
  await node.rest();
  const poll = Promise.withResolvers<void>();
  const entries = engine.entries.bind(engine);
  engine.entries = async function* (range) {
    const snapshot = await Array.fromAsync(entries(range));
    await poll.promise;
    yield* snapshot;
  };
  layout.buckets.set('two', stableOwnerClass(3));
  layout.buckets.set('new', stableOwnerClass(2));
  node.trees.layoutChanged();
  for (let turn = 0; turn < 3; turn++) await new Promise((resolve) => setImmediate(resolve));
  const removed = node.pending.remove(place, () => true);
  if (removed.kind !== 'removed') throw new Error(removed.kind);
  await removed.stored;
  poll.resolve();
  await node.rest();
  expect(node.leaves()).toEqual(await node.leavesOnDisk());
});

test('rebuilds a tree if one of its buckets was dropped just before it moved to another class', async () => {
  const layout = settledLayout();
  layout.buckets.set('two', stableOwnerClass(3));
  const node = await TreeNode.open(new ControlledEngine(), { layout });
  const place = places(20).find(({ bucket }) => bucket.replication === 2) as BucketPlace;
  await node.put(place, 'value', synced);
  await node.rest();
  await node.trees.emptied(place.partition, [], () => node.records.clear(place.partition, 'two'), true);
  layout.buckets.set('two', stableOwnerClass(2));
  node.trees.layoutChanged();
  await expectTrue(node);
  expect([node.trees.ready(3), node.repaired]).toEqual([true, []]);
});
