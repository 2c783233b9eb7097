import { expect, test } from 'vitest';
import { firstFormat } from '../../core/format-numbers.ts';
import { targetFormat } from './storage-format.ts';

test.each<[string, number, number[], (number | undefined)[], number]>([
  ['a cluster that needs no new format can still downgrade', 1, [], [8, 8], firstFormat],
  ['a needed format is adopted when every member reads it', 1, [5], [8, 5], 5],
  ['the newest of several needed formats is adopted', 1, [4, 8], [8, 8], 8],
  ['an older release limits the cluster to the formats that it reads', 1, [4, 8], [8, 5], 4],
  ['a member that is down prevents every switch', 1, [4], [8, undefined], firstFormat],
  ['a format that the store already has counts as needed', 6, [], [8, 8], 5],
  ['a single node decides alone', 1, [8], [], 8],
])('%s', (_name, holds, wanted, othersRead, expected) => {
  const optional = [4, 5, 8].map((format) => ({ format, isWanted: wanted.includes(format) }));
  expect(targetFormat(holds, optional, othersRead)).toBe(expected);
});
