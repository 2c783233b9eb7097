import { expect, test } from 'vitest';
import { keyOf, replace, wiredNode } from '../../../test/support/services/wired-node.ts';
import { partitionId } from '../../core/identity.ts';
import type { IndexedTombstone } from '../../storage/stores/tombstone-store.ts';
import { TombstoneCollection } from './tombstone-collection.ts';

const graceMs = 1_000;
const nowMs = 10_000;

test('a scan reads records that are due or overdue, and charges the throttle for them', async () => {
  const entry = (name: number, arrivedAtMs: number): IndexedTombstone => {
    const recordKey = keyOf(String.fromCharCode(name));
    return { partition: partitionId(1), recordKey, arrivedAtMs };
  };
  const entries = [entry(1, nowMs - graceMs), entry(2, nowMs - graceMs + 1), entry(3, nowMs - 2 * graceMs)];
  const read: number[] = [];
  const taken: number[] = [];
  const replicas = { confirmedBeforeMs: nowMs, collectableBeforeMs: undefined, deletableBeforeMs: undefined };
  const node = await wiredNode();
  const { tombstones: index } = node.store;
  replace(index, {
    partitions: async () => [partitionId(1)],
    page: async () => ({ entries, last: undefined }),
  });
  replace(node.tombstones, {
    stateOf: () => ({ kind: 'waiting', overdue: false }),
    isForgettable: () => false,
    comparedOf: () => ({ ...replicas, collectedMark: 0 }),
  });
  replace(node.replica, {
    readDisk: ({ recordKey }) => {
      read.push(...recordKey.slice(-1));
      return { kind: 'found', record: Uint8Array.of(0) };
    },
  });
  const collection = new TombstoneCollection(
    {
      ...node,
      index,
      policy: node.tombstones,
      collectLinearizable: async () => {},
      runningMs: () => nowMs,
      throttle: { take: async (keys) => void taken.push(keys) },
      onError: (error) => expect.unreachable(String(error)),
    },
    graceMs,
  );
  await collection.pass();
  expect([read, taken]).toEqual([[1, 3], [2]]);
  expect(collection.counters).toMatchObject({ passes: 1, indexed: 3, oldestMs: 2 * graceMs });
});
