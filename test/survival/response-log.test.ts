import { expect, test } from 'vitest';
import { noticedIn, type ResponseLog } from './response-log.ts';

/** Builds a log from [end time, latency, is write] tuples. */
function log(
  responses: readonly (readonly [endedMs: number, tookMs: number, isWrite: 0 | 1])[],
  failures: ResponseLog['failures'] = [],
): ResponseLog {
  return {
    endedMs: Float64Array.from(responses, ([endedMs]) => endedMs),
    tookMs: Float32Array.from(responses, ([, tookMs]) => tookMs),
    isWrite: Uint8Array.from(responses, ([, , isWrite]) => isWrite),
    failures,
  };
}

test('tracks read and write latencies separately, and p99 excludes the slowest of 100', () => {
  const reads = Array.from({ length: 200 }, (_, index) => [index, index === 150 ? 90 : 1, 0] as const);
  const noticed = noticedIn(log([...reads, [200, 7, 1]]), { fromMs: 0, untilMs: 201 });
  expect(noticed).toMatchObject({ operations: 200, readP99Ms: 1, writeP99Ms: 7 });
});

test('counts a delayed operation in the span in which it was scheduled', () => {
  const stalled = log([
    [10, 1, 0],
    [500, 480, 0],
    [501, 1, 0],
  ]);
  expect(noticedIn(stalled, { fromMs: 0, untilMs: 100 })).toMatchObject({ operations: 2, readP99Ms: 480 });
  expect(noticedIn(stalled, { fromMs: 100, untilMs: 600 })).toMatchObject({ operations: 1, readP99Ms: 1 });
});

test('measures the longest gap between responses, including at the ends of the span', () => {
  const responses = log([
    [110, 1, 0],
    [150, 1, 1],
    [170, 1, 0],
  ]);
  expect(noticedIn(responses, { fromMs: 100, untilMs: 180 }).longestGapMs).toBe(40);
  expect(noticedIn(responses, { fromMs: 100, untilMs: 300 }).longestGapMs).toBe(130);
});

test('counts failures at the time they happened, and excludes them from latencies', () => {
  const failed = log(
    [[50, 1, 0]],
    [
      { atMs: 20, why: '14' },
      { atMs: 120, why: '14' },
    ],
  );
  expect(noticedIn(failed, { fromMs: 0, untilMs: 100 })).toMatchObject({ operations: 1, failed: 1 });
});
