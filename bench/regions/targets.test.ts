import { expect, test } from 'vitest';
import { atLeast, isMet, resultTable } from '../report/results.ts';
import { withDefaults } from './options.ts';
import { latencyResults, type Phase, pooled, roundTripResults } from './targets.ts';

const targets = { median: 1.15, p99: 1.5 };

function phase(getMs: number, putMs: number, failures = 0): Phase {
  const latenciesMs = { get: Array<number>(100).fill(getMs), put: Array<number>(100).fill(putMs) };
  return { latenciesMs, failures, puts: 100 };
}

function missed(baseline: Phase, measured: Phase): string[] {
  return latencyResults('cut', [{ baseline, measured }], targets).flatMap((result) =>
    isMet(result) ? [] : [result.what],
  );
}

test('compares gets and puts separately', () => {
  expect(missed(phase(1, 10), phase(1.1, 11))).toEqual([]);
  expect(missed(phase(1, 10), phase(1, 12))).toEqual(['cut: put median / baseline']);
});

test('one slow window raises the p99 of a pooled phase', () => {
  const windows = [phase(5, 10), ...Array<Phase>(9).fill(phase(1, 10))];
  expect(missed(phase(1, 10), pooled(windows))).toEqual(['cut: get p99 / baseline']);
});

test('an error on either side misses a target', () => {
  expect(missed(phase(1, 1, 1), phase(1, 1))).toEqual(['cut: errors']);
  expect(missed(phase(1, 1), phase(1, 1, 1))).toEqual(['cut: errors']);
});

test('a round without successful calls misses its target', () => {
  const good = { baseline: phase(1, 2), measured: phase(1, 90) };
  const empty = { ...good, measured: { ...good.measured, latenciesMs: { get: [], put: [] } } };
  expect(roundTripResults('each', [good], 80)[0]).toMatchObject({ value: 1.1, detail: '90.0 vs. 2.0 ms' });
  expect(roundTripResults('each', [good, good, empty], 80).map(isMet)).toEqual([false, true]);
});

test('prints each figure next to its target', () => {
  expect(resultTable([atLeast('throughput', 0.96, 0.97)])).toMatch(/throughput +0\.96 +>= 0\.97 +MISSED/);
});

test('explicit options take precedence over --quick', () => {
  const flags = { rows: [], loadPercent: 30, commit: 'HEAD' };
  expect(withDefaults(flags)).toMatchObject({ cutSeconds: 60, longCutSeconds: 600 });
  expect(withDefaults({ ...flags, quick: true, cutSeconds: 45 })).toMatchObject({
    rounds: 1,
    cutSeconds: 45,
  });
});
