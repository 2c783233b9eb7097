import { expect, test } from 'vitest';
import { planSplits, type Table, tablesBelow } from './table-layout.ts';

const mib = 2 ** 20;
/** Twelve full tables. Table 3 has the keys from 30 to 3f. */
const lastTables = Array.from({ length: 12 }, (_, number): Table => {
  const digit = number.toString(16);
  return { level: 6, number, bytes: 64 * mib, sequence: 0, first: `${digit}0`, last: `${digit}f` };
});

test('a table is merged with every table in the next level that it overlaps', () => {
  const below = (level: number): number[] =>
    tablesBelow({ level, first: '2f', last: '50' }, lastTables).map(({ number }) => number);
  expect([below(5), below(4)]).toEqual([[2, 3, 4, 5], []]);
});

test.each([
  [700, [6]],
  [512, [4, 8]],
  [460, [4, 8]],
  [400, undefined],
  [100, undefined],
])('with %i MiB of room, a table above 768 MiB is split at the tables %j', (room, expected) => {
  expect(planSplits(lastTables, room * mib)?.map(({ number }) => number)).toEqual(expected);
});
