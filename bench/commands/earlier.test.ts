import { expect, test } from 'vitest';
import { pairRatios } from './earlier.ts';

const rounds = (...cpu: number[]) =>
  cpu.map((cpuMicros) => ({ cpuMicros, perSecond: 1_000_000 / cpuMicros }));

test('a machine that gets slower during the run does not change the ratios', () => {
  // The medians of the two builds would be 200 and 100.
  const ratios = pairRatios(rounds(80, 80, 200, 240, 240), rounds(100, 100, 100, 300, 300));
  expect(ratios.cpu).toBeCloseTo(0.8);
  expect(ratios.rate).toBeCloseTo(1.25);
});

test('CPU time that the system does not tell gives no ratio', () => {
  const unknown = [{ cpuMicros: undefined, perSecond: 10 }];
  expect(pairRatios(unknown, unknown)).toEqual({ cpu: Number.NaN, rate: 1 });
});
