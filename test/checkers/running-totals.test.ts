import { expect, test } from 'vitest';
import { runningTotals, type TotalCall } from './running-totals.ts';

const place = { bucket: 'agreed', key: 'count' };
const call = (writer: string, total: number, outcome: TotalCall['outcome'] = 'counted'): TotalCall => ({
  ...{ ...place, writer, total, outcome },
});

test('counts the last total of each client, and allows one with an unknown outcome', () => {
  const calls = [call('a', 5), call('b', 1), call('a', 9, 'unknown'), call('a', 7), call('b', 4, 'unknown')];
  for (const value of [8, 11]) expect(runningTotals(place, calls, value, 9)).toEqual([]);
  for (const value of [6, 10, 13]) expect(runningTotals(place, calls, value, 9)).toHaveLength(1);
});

test('reports a rejected total that was counted', () => {
  const calls = [call('a', 5), call('a', 9, 'not-applied')];
  expect(runningTotals(place, calls, 5, 9)).toEqual([]);
  expect(runningTotals(place, calls, 9, 9)).toEqual([
    expect.objectContaining({ message: 'the counter is 9, but the totals of its clients add up to 5' }),
  ]);
});
