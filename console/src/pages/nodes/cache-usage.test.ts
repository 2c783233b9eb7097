import { create } from '@bufbuild/protobuf';
import { durationFromMs, timestampFromMs } from '@bufbuild/protobuf/wkt';
import { expect, test } from 'vitest';
import { type MemberHealth, MemberHealthSchema } from '../../gen/kindred/v1/diagnostic_pb.ts';
import { type CacheUsage, cacheUsageOf, withReport } from './cache-usage.ts';

function report(
  seconds: number,
  { hits = 0, misses = 0, bytes = 990, limitBytes = 1000, startMs = 0 } = {},
): MemberHealth {
  return create(MemberHealthSchema, {
    startTime: timestampFromMs(startMs),
    uptime: durationFromMs(1000 * seconds),
    gauges: {
      record_cache_bytes: BigInt(bytes),
      record_cache_limit_bytes: BigInt(limitBytes),
      record_cache_hits: BigInt(hits),
      record_cache_misses: BigInt(misses),
    },
  });
}

function usageAfter(...reports: readonly (MemberHealth | undefined)[]): CacheUsage | undefined {
  return cacheUsageOf(reports.reduce(withReport, []));
}

test('the first report gives the size but no hit rate', () => {
  expect(usageAfter(report(5, { hits: 10, misses: 5000 }))).toEqual({
    bytes: 990,
    limitBytes: 1000,
    hitRate: undefined,
    needsMemory: false,
  });
});

test('the hit rate covers only the last minute', () => {
  const reports = [report(9), report(10, { misses: 500 }), report(70, { hits: 30, misses: 510 })];
  expect(usageAfter(...reports)?.hitRate).toBe(0.75);
});

test('the hit rate ignores the reports from before a restart', () => {
  const restarted = [report(1, { startMs: 9000 }), report(2, { hits: 1, misses: 1, startMs: 9000 })];
  expect(usageAfter(report(1, { hits: 700 }), ...restarted)?.hitRate).toBe(0.5);
});

test.each([
  ['a full cache misses often', { hits: 899, misses: 101, bytes: 900 }, true],
  ['the hit rate is high', { hits: 900, misses: 100 }, false],
  ['the cache still has room', { misses: 1000, bytes: 899 }, false],
  ['the node is almost idle', { misses: 99 }, false],
  ['the cache is disabled', { misses: 1000, limitBytes: 0 }, false],
])('decides whether more memory would help if %s', (_, figures, needsMemory) => {
  expect(usageAfter(report(1), report(2, figures))?.needsMemory).toBe(needsMemory);
});

test.each([
  ['is missing from the response', undefined],
  ['is down', create(MemberHealthSchema, { error: { message: 'n1 is down' } })],
])('shows nothing for a member that %s', (_, latest) => {
  expect(usageAfter(report(1), latest)).toBeUndefined();
});
