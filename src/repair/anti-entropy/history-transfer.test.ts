import { expect, test } from 'vitest';
import { MalformedError } from '../../core/binary.ts';
import type { ChangeStep } from '../../core/cluster-map/cluster-map.ts';
import { nodeId, type PartitionId, partitionId } from '../../core/identity.ts';
import { stableOwnerClass } from '../../core/layout/owner-class.ts';
import type { Collected } from '../../storage/stores/tombstone-store.ts';
import type { FencedStore } from '../core/store-fence.ts';
import { HistoryTransfer, type HistoryTransferDependencies } from './history-transfer.ts';

const [owner, next] = [nodeId('a'), nodeId('d')];
const [zero, one, two] = [0, 1, 2].map(partitionId) as [PartitionId, PartitionId, PartitionId];
const all = [zero, one, two];
const fences: readonly FencedStore[] = [
  { node: nodeId('b'), process: { replicaId: 7, generation: 1, openedAtMark: 5 }, mark: 9 },
];
const sentFences = [{ nodeId: 'b', replicaId: 7, generation: 1, openedAtMark: 5, mark: 9 }];
const nothing = { collected: [], fences: [], promises: [] };
const three = stableOwnerClass(3);
const promise = { round: 4, floor: 2, leader: { store: 8, process: 9 } };

/** Sets up a node that has collected tombstones in partitions 0 and 1. Node `a` owns all partitions, and `d` owns the first. */
function transfer(
  step: ChangeStep | undefined,
  storedMark = 50,
  voters: readonly object[] | undefined = undefined,
) {
  const takenFences: FencedStore[] = [];
  const collected = new Map<PartitionId, Collected>([
    [zero, { mark: 5, diedMicros: 100 }],
    [one, { mark: 6, diedMicros: 200 }],
  ]);
  const learned: unknown[] = [];
  const made = new HistoryTransfer({
    layout: {
      map: { change: step && { step }, voters },
      partitions: 3,
      placementFor: () => ({
        isReplica: (partition: number, node: string) => node === owner || partition === zero,
      }),
    },
    store: {
      tombstones: {
        collected: (partition: PartitionId) => collected.get(partition) ?? { mark: 0, diedMicros: 0 },
        raiseCollected: async (partition: PartitionId, raised: Collected) =>
          void collected.set(partition, raised),
      },
      promises: {
        get: ({ partition }: { partition: number }) => (partition === one ? promise : { round: 0, floor: 0 }),
      },
      identity: { storedMark },
    },
    exchanges: {
      fences: () => fences,
      takeFences: async (reported: FencedStore[]) => void takenFences.push(...reported),
    },
    acceptor: { learn: async (...call: unknown[]) => void learned.push(call) },
  } as unknown as HistoryTransferDependencies);
  return { made, collected, takenFences, learned };
}

test('sends collection progress only to a future replica, and only for the partitions that it gains', () => {
  for (const step of ['copy', 'joint'] as const) {
    const { made } = transfer(step);
    expect(made.historyFor(next, three, all)).toEqual({
      collected: [{ partition: one, diedAt: 200 }],
      fences: sentFences,
      promises: [],
    });
    expect(made.historyFor(owner, three, all)).toEqual(nothing);
    expect(made.historyFor(next, three, [zero])).toEqual(nothing);
  }
  for (const step of ['cleanup', undefined] as const)
    expect(transfer(step).made.historyFor(next, three, all)).toEqual(nothing);
});

test('the receiver starts rejecting earlier hints, unless it already knew the progress', async () => {
  const { made, collected, takenFences } = transfer('joint');
  const reported = [
    { partition: zero, diedAt: 100 },
    { partition: one, diedAt: 201 },
    { partition: two, diedAt: 7 },
  ];
  await made.take(three, { ...nothing, collected: reported, fences: sentFences });
  expect(takenFences).toEqual(fences);
  expect([...collected.values()]).toEqual([
    { mark: 5, diedMicros: 100 },
    { mark: 50, diedMicros: 201 },
    { mark: 50, diedMicros: 7 },
  ]);
  // A hint without a watermark carries 0, which precedes every watermark.
  const fresh = transfer('joint', 0);
  await fresh.made.take(three, { ...nothing, collected: [{ partition: two, diedAt: 7 }] });
  expect(fresh.collected.get(two)?.mark).toBe(1);
});

test('a future replica adopts the promises of its peer, and rejects one for an unknown partition', async () => {
  const { made, learned } = transfer('copy', 50, []);
  const { promises } = made.historyFor(next, three, all);
  await made.take(three, { ...nothing, promises });
  expect(learned).toEqual([[{ ownerClass: 3, partition: one }, promise]]);
  const unknown = promises.map((each) => ({ ...each, partition: 3 }));
  await expect(made.take(three, { ...nothing, promises: unknown })).rejects.toThrow(MalformedError);
});
