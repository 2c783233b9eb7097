/** Derives the state of a member's record cache from its health reports, and decides whether more memory would help. */

import { durationMs, timestampMs } from '@bufbuild/protobuf/wkt';
import type { MemberHealth } from '../../gen/kindred/v1/diagnostic_pb.ts';

/** The figures of one report. `hits` and `misses` are totals since the member started. */
export interface CacheSample {
  readonly startMs: number;
  readonly uptimeMs: number;
  readonly bytes: number;
  readonly limitBytes: number;
  readonly hits: number;
  readonly misses: number;
}

export interface CacheUsage {
  readonly bytes: number;
  /** 0 means that the cache is disabled. */
  readonly limitBytes: number;
  /** It is undefined if the member read no records between the samples. */
  readonly hitRate: number | undefined;
  readonly needsMemory: boolean;
}

const windowMs = 60_000;
/** A full cache stays a little below its limit. docs/operating/memory.md gives the same two thresholds. */
const fullShare = 0.9;
const lowHitRate = 0.9;
/** A few misses cost almost nothing, however low the hit rate is. */
const missesMin = 100;

/**
 * Adds a report, and keeps the samples of the last minute since the member's latest start. Returns no samples if the member didn't
 * respond.
 */
export function withReport(samples: readonly CacheSample[], report?: MemberHealth): readonly CacheSample[] {
  const { startTime, uptime, gauges = {} } = report ?? {};
  if (!startTime || !uptime) return [];
  const latest = {
    startMs: timestampMs(startTime),
    uptimeMs: durationMs(uptime),
    bytes: Number(gauges['record_cache_bytes']),
    limitBytes: Number(gauges['record_cache_limit_bytes']),
    hits: Number(gauges['record_cache_hits']),
    misses: Number(gauges['record_cache_misses']),
  };
  const isRecent = ({ startMs, uptimeMs }: CacheSample): boolean =>
    startMs === latest.startMs && uptimeMs >= latest.uptimeMs - windowMs;
  return [...samples.filter(isRecent), latest];
}

export function cacheUsageOf(samples: readonly CacheSample[]): CacheUsage | undefined {
  const [first, last] = [samples[0], samples.at(-1)];
  if (first === undefined || last === undefined) return undefined;
  const { bytes, limitBytes } = last;
  const [hits, misses] = [last.hits - first.hits, last.misses - first.misses];
  const hitRate = hits + misses === 0 ? undefined : hits / (hits + misses);
  const isFull = limitBytes > 0 && bytes >= fullShare * limitBytes;
  const missesOften = misses >= missesMin && hitRate !== undefined && hitRate < lowHitRate;
  return { bytes, limitBytes, hitRate, needsMemory: isFull && missesOften };
}
