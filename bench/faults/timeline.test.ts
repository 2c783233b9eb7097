import { expect, test } from 'vitest';
import { keptShare } from './timeline.ts';

const calls = (fromMs: number, untilMs: number, everyMs: number) =>
  Array.from({ length: (untilMs - fromMs) / everyMs }, (_, index) => fromMs + 1 + index * everyMs);

test.each([
  ['a stall in the first second', [...calls(0, 2_000, 10), ...calls(3_000, 12_000, 10)], 1],
  ['half the rate', [...calls(0, 2_000, 10), ...calls(2_000, 12_000, 20)], 0.5],
  ['calls that return only after the fault', [...calls(0, 2_000, 10), ...calls(12_000, 13_000, 1)], 0],
  ['no calls before the fault', calls(2_000, 12_000, 10), Number.NaN],
])('computes the share of the healthy rate with %s', (_, get, share) => {
  const { value } = keptShare([{ endedMs: { get }, failures: 0, firstError: '' }], 'get', 1, 10);
  expect(value.toFixed(2)).toBe(share.toFixed(2));
});
