import { expect, test } from 'vitest';
import { type PlacementTable, partitionOf, slicesMax, slicesOf } from './ring-slices.ts';

function table(partitionBits: number): PlacementTable {
  const homes = Array.from({ length: 2 ** partitionBits }, (_, partition) => [partition % 2, 2]).flat();
  return { partitionBits, replication: 2, nodes: [{ id: 'a' }, { id: 'b' }, { id: 'c' }], homes };
}

test('a small ring has one slice for each partition', () => {
  expect(slicesOf(table(3)).map((replicas) => replicas.join(''))).toEqual(
    'ac bc ac bc ac bc ac bc'.split(' '),
  );
});

test("a large ring is sampled, and the marked slice shows the key's own replicas", () => {
  const largest = table(16);
  expect(partitionOf(largest, 'ffffffffffffffff')).toBe(65_535);
  const slices = slicesOf(largest, 'ffffffffffffffff');
  expect(slices).toHaveLength(slicesMax);
  expect(slices.slice(-2)).toEqual([
    ['a', 'c'],
    ['b', 'c'],
  ]);
});
