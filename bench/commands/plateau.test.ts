import { expect, test } from 'vitest';
import { isMet } from '../report/results.ts';
import { plateauResults, type Usage } from './plateau.ts';

const steady: Usage = {
  'heap MiB': 30,
  'buffers MiB': 10,
  'resident MiB': 150,
  'disk MiB': 20,
  tombstones: 1_000,
  'metric series': 900,
  'open files': 50,
};

function missedWith(diskMiB: (minute: number) => number): string[] {
  const usages = Array.from({ length: 60 }, (_, minute) => ({ ...steady, 'disk MiB': diskMiB(minute) }));
  return plateauResults('n1', usages).flatMap((result) => (isMet(result) ? [] : result.what));
}

test('steady growth fails, but early growth and compactions do not', () => {
  expect(missedWith((minute) => 10 + minute / 2)).toEqual(['n1: peak disk MiB in the last third']);
  expect(missedWith((minute) => 10 + Math.min(minute, 25))).toEqual([]);
  expect(missedWith((minute) => 10 + (minute % 15))).toEqual([]);
});
