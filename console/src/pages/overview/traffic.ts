/** Derives request rates and latency percentiles from the members' counters. */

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

/** A member's totals at one point in time. */
interface Sample {
  /** The time on the browser's clock, so that the members' clocks don't have to agree. */
  readonly atMs: number;
  readonly startMs: number;
  readonly uptimeMs: number;
  readonly counters: Readonly<Record<'reads' | 'writes' | 'errors', bigint>>;
  readonly boundsMs: readonly number[];
  readonly latencyCounts: readonly bigint[];
}

export interface Traffic {
  readonly nowMs: number;
  /** The samples of each member, oldest first. */
  readonly members: ReadonlyMap<string, readonly Sample[]>;
}

export const noTraffic: Traffic = { nowMs: 0, members: new Map() };

const historyMs = 15 * 60_000;
const stepMs = 5000;
/** An average over a longer time, such as while the tab was hidden, would be mistaken for the current rate. */
const intervalMsMax = 15_000;
const unknown = { reads: null, writes: null, errors: null, p50: null, p99: null };

/** Adds the reports that arrived at `nowMs`. A member's own history replaces the samples for the time that it covers. */
export function withReports(traffic: Traffic, reports: readonly MemberHealth[], nowMs: number): Traffic {
  const added = new Map(reports.map((report) => [report.nodeId, samplesOf(report, nowMs)]));
  const members = new Map(added);
  for (const [id, samples] of traffic.members) {
    const fresh = added.get(id) ?? [];
    const untilMs = fresh[0]?.atMs ?? nowMs;
    members.set(id, [...samples.filter(({ atMs }) => atMs >= nowMs - historyMs && atMs < untilMs), ...fresh]);
  }
  return { nowMs, members };
}

function samplesOf({ startTime, uptime, counters, latency, history }: MemberHealth, nowMs: number): Sample[] {
  if (!startTime || !uptime || !counters) return [];
  const startMs = timestampMs(startTime);
  const boundsMs = latency.map(({ upperBound }) =>
    upperBound ? Number(upperBound.seconds) * 1000 + upperBound.nanos / 1e6 : Infinity,
  );
  const latest = { ...counters, uptime, latencyCounts: latency.map(({ count }) => count) };
  return [...(history?.samples ?? []), latest].map((totals) => {
    const uptimeMs = durationMs(totals.uptime ?? uptime);
    const atMs = nowMs - durationMs(uptime) + uptimeMs;
    return { atMs, startMs, uptimeMs, counters: totals, boundsMs, latencyCounts: totals.latencyCounts };
  });
}

/** Returns a point for every five seconds and one for the present, for the given members or for all of them. */
export function pointsOf({ nowMs, members }: Traffic, ...nodeIds: readonly string[]): readonly Point[] {
  const series = nodeIds.length === 0 ? [...members.values()] : nodeIds.map((id) => members.get(id) ?? []);
  const firstMs = Math.max(nowMs - historyMs, Math.min(...series.map(([first]) => first?.atMs ?? nowMs)));
  const times: number[] = [];
  for (let atMs = firstMs - (firstMs % stepMs) + stepMs; atMs < nowMs; atMs += stepMs) times.push(atMs);
  times.push(nowMs);
  const byMember = series.map((samples) => intervalsAt(times, samples));
  return times.map((atMs, index) => {
    const intervals = byMember.flatMap((ofMember) => ofMember[index] ?? []);
    return { atMs, ...(intervals.length === 0 ? unknown : measure(intervals)) };
  });
}

interface Interval {
  readonly before: Sample;
  readonly after: Sample;
  readonly seconds: number;
}

/** Returns the interval of about one step that contains each time, unless the member restarted or didn't report. */
function intervalsAt(times: readonly number[], samples: readonly Sample[]): (Interval | undefined)[] {
  let [from, to] = [0, 0];
  return times.map((atMs) => {
    while ((samples[to]?.atMs ?? Infinity) < atMs) to++;
    const after = samples[to];
    if (after === undefined) return undefined;
    while ((samples[from + 1]?.atMs ?? Infinity) <= after.atMs - stepMs) from++;
    const before = samples[from] as Sample;
    const ms = after.uptimeMs - before.uptimeMs;
    const isComparable = before.startMs === after.startMs && ms > 0 && ms <= intervalMsMax;
    return isComparable ? { before, after, seconds: ms / 1000 } : undefined;
  });
}

function measure(intervals: readonly Interval[]): Omit<Point, 'atMs'> {
  const rate = (name: 'reads' | 'writes' | 'errors'): number =>
    intervals.reduce(
      (sum, { before, after, seconds }) =>
        sum + Number(after.counters[name] - before.counters[name]) / seconds,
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
    for (const [index, count] of after.latencyCounts.entries()) {
      const bound = after.boundsMs[index] ?? Infinity;
      const added = Number(count - (before.latencyCounts[index] ?? 0n));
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
