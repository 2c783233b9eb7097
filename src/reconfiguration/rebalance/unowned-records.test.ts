import { expect, test } from 'vitest';
import { configOf, replace, wiredNode } from '../../../test/support/services/wired-node.ts';
import { partitionId } from '../../core/identity.ts';
import type { OwnerClass } from '../../core/layout/owner-class.ts';
import { replicationOf } from '../../core/layout/regions.ts';

const [one, three] = [1, 3] as [OwnerClass, OwnerClass];

/** A node that owns only partitions 0 and 1 of the buckets with three replicas. */
async function recordsOf(
  partitions: number,
  clear: (partition: number, bucket?: string) => Promise<unknown>,
) {
  const node = await wiredNode();
  replace(node.layout, {
    partitions,
    classes: new Map(Object.entries({ carts: three, default: three, sessions: one })),
    classNumbers: [one, three],
    heldPartitions: (ownerClass) => (ownerClass === three ? [0, 1, 2].map(partitionId) : []),
    placementFor: (ownerClass) => ({ isReplica: (partition) => ownerClass === three && partition < 2 }),
  });
  const emptied: string[] = [];
  const dropped: unknown[] = [];
  replace(node.store.records, { clear: async (partition, bucket) => void (await clear(partition, bucket)) });
  replace(node.reclaimer, { dropped: (...call) => void dropped.push(call) });
  replace(node.trees, {
    emptied: (partition, classes, remove) => {
      emptied.push(`${partition} ${classes.join()}`);
      return remove();
    },
  });
  return { records: node.unownedRecords, emptied, dropped };
}

test('clears the buckets and trees of each partition that the node no longer owns', async () => {
  const cleared: string[] = [];
  const { records, emptied, dropped } = await recordsOf(3, async (partition, bucket = 'everything') =>
    cleared.push(`${partition} ${bucket}`),
  );
  await records.drop(new AbortController().signal);
  expect(cleared.sort()).toEqual(['0 sessions', '1 sessions', '2 everything']);
  expect(emptied.sort()).toEqual(['0 1', '1 1', '2 1,3']);
  expect(dropped).toEqual([[[2], 1 / 3]]);
});

test('stops early on abort and propagates disk errors', async () => {
  const stop = new AbortController();
  let cleared = 0;
  const clear = async (_: number, bucket?: string) =>
    bucket === undefined && ++cleared === 10 && stop.abort();
  await (await recordsOf(1_000, clear)).records.drop(stop.signal);
  expect(cleared).toBe(10);
  const { records } = await recordsOf(1_000, () => Promise.reject(new Error('the disk')));
  await expect(records.drop(new AbortController().signal)).rejects.toThrow('the disk');
});

test.each([
  ['carts', []],
  ['locks', [0]],
])(
  'a node that missed the move of %s to another region drops only that bucket, and does not wait for disk space',
  async (moved, promisesGone) => {
    const members = [
      { id: 'e1', region: 'eu' },
      { id: 'u1', region: 'us' },
    ];
    const settings = { buckets: [{ name: 'carts' }, { name: 'locks', conflict_policy: 'linearizable' }] };
    // Naming a region leaves all buckets with the same replication factor in one class.
    const shared = configOf({ members, settings }).buckets.map((bucket) => ({ ...bucket, ownerClass: 1 }));
    const { layout, store, trees, unownedRecords } = await wiredNode({ members, buckets: shared });
    const did = {
      cleared: new Set<unknown>(),
      emptied: new Set<string>(),
      promises: [] as number[],
      purged: [''],
    };
    replace(store.records, { clear: async (_, bucket) => void did.cleared.add(bucket) });
    replace(store.promises, {
      partitionsOf: () => [partitionId(0)],
      remove: async ({ partition }) => void did.promises.push(partition),
    });
    replace(store, {
      // The disk never has room for the purge.
      purgeValues: (purged, _, onNoRoom) => {
        Object.assign(did, { purged });
        onNoRoom?.();
        return new Promise(() => {});
      },
    });
    replace(trees, {
      emptied: (_, classes, remove, isPartial) => {
        did.emptied.add(`${classes.length} classes, partial: ${isPartial}`);
        return remove();
      },
    });
    const buckets = shared.map((each) =>
      each.name === moved ? { ...each, ...replicationOf({ us: 1 }) } : each,
    );
    await unownedRecords.dropMissed({
      ...layout.map,
      number: 9,
      present: { ...layout.map.present, buckets },
    });
    expect(did).toEqual({
      cleared: new Set([moved]),
      emptied: new Set(['0 classes, partial: true']),
      promises: promisesGone,
      purged: [moved],
    });
  },
);
