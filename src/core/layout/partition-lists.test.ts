import { expect, test } from 'vitest';
import type { PartitionId } from '../identity.ts';
import { inBoth, inEither, inFirstOnly } from './partition-lists.ts';

const list = (...partitions: number[]): readonly PartitionId[] => partitions as PartitionId[];

test.each([
  { a: list(), b: list(), either: list(), both: list(), first: list() },
  { a: list(1, 4), b: list(), either: list(1, 4), both: list(), first: list(1, 4) },
  { a: list(), b: list(0, 2), either: list(0, 2), both: list(), first: list() },
  { a: list(1, 3, 5), b: list(0, 3, 9), either: list(0, 1, 3, 5, 9), both: list(3), first: list(1, 5) },
  { a: list(2, 3, 4), b: list(3), either: list(2, 3, 4), both: list(3), first: list(2, 4) },
  { a: list(7), b: list(1, 2, 7, 8), either: list(1, 2, 7, 8), both: list(7), first: list() },
])(
  '$a and $b have union $either, intersection $both and difference $first',
  ({ a, b, either, both, first }) => {
    expect(inEither(a, b)).toEqual(either);
    expect(inBoth(a, b)).toEqual(both);
    expect(inFirstOnly(a, b)).toEqual(first);
  },
);

test('a union that adds nothing returns the same list', () => {
  const a = list(1, 2, 3);
  expect(inEither(a, list(2))).toBe(a);
});
