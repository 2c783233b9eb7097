import { expect, test } from 'vitest';
import { partitionId } from '../identity.ts';
import { stableOwnerClass } from './owner-class.ts';
import { PartitionTable } from './partition-table.ts';

const place = (replication: number, partition: number) => ({
  ownerClass: stableOwnerClass(replication),
  partition: partitionId(partition),
});

test('keeps separate values for each replication factor', () => {
  const table = new PartitionTable<string>();
  table.set(place(3, 4_000), 'late');
  table.set(place(3, 0), 'early');
  table.set(place(1, 4_000), 'single');
  expect(table.get(place(3, 4_000))).toBe('late');
  expect(table.get(place(2, 4_000))).toBeUndefined();
  expect(table.get(place(5, 0))).toBeUndefined();
  expect(table.partitionsOf(stableOwnerClass(3))).toEqual([0, 4_000]);
  expect(table.values()).toEqual(['single', 'early', 'late']);
});

test('delete reports whether a value existed', () => {
  const table = new PartitionTable<number>();
  table.set(place(3, 7), 0);
  expect([place(3, 7), place(3, 7), place(4, 7)].map((each) => table.delete(each))).toEqual([
    true,
    false,
    false,
  ]);
  expect(table.partitionsOf(stableOwnerClass(3))).toEqual([]);
  expect(table.values()).toEqual([]);
});
