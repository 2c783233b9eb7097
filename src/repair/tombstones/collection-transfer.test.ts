import { expect, test } from 'vitest';
import type { ChangeStep } from '../../core/cluster-map/cluster-map.ts';
import { nodeId, type PartitionId, partitionId } from '../../core/identity.ts';
import type { FencedStore } from '../../core/repair/store-fence.ts';
import type { Collected } from '../../storage/stores/tombstone-store.ts';
import { CollectionTransfer } from './collection-transfer.ts';

const [owner, next] = [nodeId('a'), nodeId('d')];
const [zero, one, two] = [0, 1, 2].map(partitionId) as [PartitionId, PartitionId, PartitionId];
const all = [zero, one, two];
const fences: readonly FencedStore[] = [
  { node: nodeId('b'), process: { replicaId: 7, generation: 1, openedAtMark: 5 }, mark: 9 },
];
const nothing = { collected: [], fences: [] };

/** A node that has collected something of partitions 0 and 1. Node `a` owns all partitions, and `d` the first. */
function transfer(step: ChangeStep | undefined, storedMark = 50) {
  const takenFences: FencedStore[] = [];
  const collected = new Map<PartitionId, Collected>([
    [zero, { mark: 5, diedMicros: 100 }],
    [one, { mark: 6, diedMicros: 200 }],
  ]);
  const made = new CollectionTransfer({
    store: {
      collected: (partition) => collected.get(partition) ?? { mark: 0, diedMicros: 0 },
      raiseCollected: async (partition, raised) => void collected.set(partition, raised),
    },
    log: { fences: () => fences, takeFences: async (told) => void takenFences.push(...told) },
    step: () => step,
    placementFor: () => ({ isReplica: (partition, node) => node === owner || partition === zero }),
    storedMark: () => storedMark,
  });
  return { made, collected, takenFences };
}

test('a next owner is told what was collected of the partitions that it is to get, and nobody else is told anything', () => {
  for (const step of ['copy', 'both'] as const) {
    const { made } = transfer(step);
    expect(made.toldTo(next, 3, all)).toEqual({ collected: [{ partition: one, diedMicros: 200 }], fences });
    expect(made.toldTo(owner, 3, all)).toEqual(nothing);
    expect(made.toldTo(next, 3, [zero])).toEqual(nothing);
  }
  for (const step of ['tidy', undefined] as const)
    expect(transfer(step).made.toldTo(next, 3, all)).toEqual(nothing);
});

test('who is told refuses hints from before that moment, unless it did already', async () => {
  const { made, collected, takenFences } = transfer('both');
  const told = [
    { partition: zero, diedMicros: 100 },
    { partition: one, diedMicros: 201 },
    { partition: two, diedMicros: 7 },
  ];
  await made.take({ collected: told, fences });
  expect(takenFences).toEqual(fences);
  expect([...collected.values()]).toEqual([
    { mark: 5, diedMicros: 100 },
    { mark: 50, diedMicros: 201 },
    { mark: 50, diedMicros: 7 },
  ]);
  // Without a mark a hint says 0, and that is from before any moment.
  const fresh = transfer('both', 0);
  await fresh.made.take({ collected: [{ partition: two, diedMicros: 7 }], fences: [] });
  expect(fresh.collected.get(two)?.mark).toBe(1);
});
