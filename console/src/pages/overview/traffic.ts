/** Derives the cluster's request rates and latency percentiles from the members' counters. */

import { durationMs, timestampMs } from '@bufbuild/protobuf/wkt';
import type { MemberHealth } from '../../gen/kindred/v1/diagnostic_pb.ts';

/** Rates are per second, and latencies are in milliseconds. Null means unknown, which a chart shows as a gap. */
export interface Point {
  readonly atMs: number;
  readonly reads: number | null;
  readonly writes: number | null;
  readonly errors: number | null;
  readonly p50: number | null;
  readonly p99: number | null;
}

export interface Traffic {
  readonly points: readonly Point[];
  /** The latest report of each member. */
  readonly reports: ReadonlyMap<string, MemberHealth>;
}

export const noTraffic: Traffic = { points: [], reports: new Map() };

const historyMs = 300_000;
/** An average over a longer time, such as while the tab was hidden, would be mistaken for the current rate. */
const intervalMsMax = 10_000;
const unknown = { reads: null, writes: null, errors: null, p50: null, p99: null };

export function withSample(traffic: Traffic, members: readonly MemberHealth[], atMs: number): Traffic {
  const reports = new Map<string, MemberHealth>();
  const intervals: Interval[] = [];
  for (const member of members) {
    const before = traffic.reports.get(member.nodeId);
    reports.set(member.nodeId, member.error === undefined ? member : (before ?? member));
    const seconds = before === undefined ? undefined : secondsBetween(before, member);
    if (before !== undefined && seconds !== undefined) intervals.push({ before, after: member, seconds });
  }
  // The second condition drops points from the future if the computer's clock is set back.
  const kept = traffic.points.filter((point) => point.atMs > atMs - historyMs && point.atMs < atMs);
  return { reports, points: [...kept, { atMs, ...(intervals.length === 0 ? unknown : measure(intervals)) }] };
}

interface Interval {
  readonly before: MemberHealth;
  readonly after: MemberHealth;
  readonly seconds: number;
}

/** Returns undefined if the two reports can't be compared, for example because the member restarted. */
function secondsBetween(before: MemberHealth, after: MemberHealth): number | undefined {
  if (!before.startTime || !after.startTime || !before.uptime || !after.uptime) return undefined;
  if (timestampMs(before.startTime) !== timestampMs(after.startTime)) return undefined;
  const ms = durationMs(after.uptime) - durationMs(before.uptime);
  return ms > 0 && ms <= intervalMsMax ? ms / 1000 : undefined;
}

function measure(intervals: readonly Interval[]): Omit<Point, 'atMs'> {
  const rate = (name: 'reads' | 'writes' | 'errors'): number =>
    intervals.reduce(
      (sum, { before, after, seconds }) =>
        sum + Number((after.counters?.[name] ?? 0n) - (before.counters?.[name] ?? 0n)) / seconds,
      0,
    );
  const histogram = histogramOf(intervals);
  return {
    reads: rate('reads'),
    writes: rate('writes'),
    errors: rate('errors'),
    p50: percentile(histogram, 0.5),
    p99: percentile(histogram, 0.99),
  };
}

type Histogram = readonly (readonly [boundMs: number, count: number])[];

/** Adds up the members' histograms, because percentiles can't be averaged. The resulting counts are not cumulative. */
function histogramOf(intervals: readonly Interval[]): Histogram {
  const counts = new Map<number, number>();
  for (const { before, after } of intervals) {
    let faster = 0;
    for (const [index, { upperBound, count }] of after.latency.entries()) {
      const bound = upperBound ? Number(upperBound.seconds) * 1000 + upperBound.nanos / 1e6 : Infinity;
      const added = Number(count - (before.latency[index]?.count ?? 0n));
      counts.set(bound, (counts.get(bound) ?? 0) + added - faster);
      faster = added;
    }
  }
  return [...counts].sort(([a], [b]) => a - b);
}

/** Interpolates within a bucket, as `histogram_quantile` does in Prometheus. */
function percentile(histogram: Histogram, fraction: number): number | null {
  let rank = fraction * histogram.reduce((sum, [, count]) => sum + count, 0);
  let lower = 0;
  for (const [upper, count] of histogram) {
    if (count > 0 && rank <= count)
      return upper === Infinity ? lower : lower + ((upper - lower) * rank) / count;
    rank -= count;
    lower = upper;
  }
  return null;
}
