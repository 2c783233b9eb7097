import { expect, test } from 'vitest';
import { failureTexts, pairRatios } from './earlier.ts';

const rounds = (...cpu: number[]) =>
  cpu.map((cpuMicros) => ({ cpuMicros, perSecond: 1_000_000 / cpuMicros }));

test('the ratios are unaffected if the machine slows down during the run', () => {
  // The medians of the two builds would be 200 and 100.
  const ratios = pairRatios(rounds(80, 80, 200, 240, 240), rounds(100, 100, 100, 300, 300));
  expect(ratios.cpu).toBeCloseTo(0.8);
  expect(ratios.rate).toBeCloseTo(1.25);
});

test('reports no CPU ratio if CPU time is unavailable', () => {
  const unknown = [{ cpuMicros: undefined, perSecond: 10 }];
  expect(pairRatios(unknown, unknown)).toEqual({ cpu: Number.NaN, rate: 1 });
});

test('names the round and the error of failed operations', () => {
  const failed = { failuresByCode: { 8: 109, 'connection closed': 2 }, messagesByCode: { 8: 'overloaded' } };
  expect(failureTexts([{ failuresByCode: {} }, failed])).toEqual([
    '109 failed in round 2 with RESOURCE_EXHAUSTED (overloaded)',
    '2 failed in round 2 with connection closed',
  ]);
});
