/** Checks the latest results against the performance goals. */

import type { LatencySeries } from '../commands/latency.ts';
import type { LoadRowResult } from '../interleaved.ts';
import { percent, whole } from './format.ts';
import type { ReportResults } from './report-text.ts';

export interface GoalRow {
  readonly goal: string;
  /** The formatted result, or `undefined` if it was not measured. */
  readonly measured: string | undefined;
  readonly reached: boolean | undefined;
}

export function goalRows(results: ReportResults): readonly GoalRow[] {
  return [
    ...peerGoals(results),
    ...cassandraGoals(results),
    ...latencyGoals(results),
    ...scaleGoals(results),
    ...overloadGoals(results),
  ];
}

type Median = LoadRowResult['median'];

interface Exchange {
  readonly goal: string;
  readonly own: number | undefined;
  readonly other: number | undefined;
  /** The bounds on the ratio of `own` to `other`. */
  readonly least?: number;
  readonly most?: number;
}

function exchange({ goal, own, other, least = 0, most = Number.POSITIVE_INFINITY }: Exchange): GoalRow {
  if (own === undefined || other === undefined) return { goal, measured: undefined, reached: undefined };
  const times = own / other;
  return { goal, measured: `${times.toFixed(2)} x`, reached: times >= least && times <= most };
}

/** Returns a lookup function for the medians of one run's rows. */
function medians(
  results: { readonly rows: readonly LoadRowResult[] } | undefined,
): (system: string, name: string) => Median | undefined {
  return (system, name) => results?.rows.find((row) => row.system === system && row.name === name)?.median;
}

function peerGoals({ peers }: ReportResults): GoalRow[] {
  const of = medians(peers);
  const put = of('kindred', 'unary put QUORUM');
  const etcdPut = of('etcd', 'put, unary');
  return [
    exchange({
      goal: "unary put at QUORUM at least 1.8 x etcd's put",
      own: put?.perSecond,
      other: etcdPut?.perSecond,
      least: 1.8,
    }),
    exchange({
      goal: 'with at most 0.6 x its CPU',
      own: put?.cpuMicros,
      other: etcdPut?.cpuMicros,
      most: 0.6,
    }),
    exchange({
      goal: "unary get at QUORUM at least 3 x etcd's linearizable get",
      own: of('kindred', 'unary get QUORUM')?.perSecond,
      other: of('etcd', 'linearizable get, unary')?.perSecond,
      least: 3,
    }),
    exchange({
      goal: 'a pipelined put at QUORUM costs at most 1.5 x the CPU of a bare quorum store on the same libraries',
      own: of('kindred', 'pipelined put QUORUM')?.cpuMicros,
      other: of('bare-store', 'pipelined put QUORUM')?.cpuMicros,
      most: 1.5,
    }),
  ];
}

function cassandraGoals({ cassandra }: ReportResults): GoalRow[] {
  const of = medians(cassandra);
  return ['put QUORUM', 'get QUORUM'].map((name) =>
    exchange({
      goal: `unary ${name} faster than Cassandra's`,
      own: of('kindred', `unary ${name}`)?.perSecond,
      other: of('cassandra', `${name}, as unary`)?.perSecond,
      least: 1,
    }),
  );
}

const p99MsMax = 10;

function latencyGoals({ latency }: ReportResults): GoalRow[] {
  return ['put QUORUM', 'get QUORUM'].flatMap((name) => {
    const series = latency?.series.find((each) => each.system === 'kindred' && each.name === name);
    const half = series === undefined ? undefined : halfOf(series);
    const busy = latency?.busy.find((each) => each.name === name);
    return [
      {
        goal: `p99 of a unary ${name} at half of its peak at most ${p99MsMax} ms`,
        measured: half === undefined ? undefined : milliseconds(half.p99Ms),
        reached: half === undefined ? undefined : half.p99Ms <= p99MsMax,
      },
      {
        goal: `the same, during compaction and anti-entropy, at most ${2 * p99MsMax} ms`,
        measured:
          busy === undefined
            ? undefined
            : `${milliseconds(busy.p99Ms)} (${busy.compactions} compactions, ${busy.failures.toLocaleString('en')} refused)`,
        reached: busy === undefined ? undefined : busy.p99Ms <= 2 * p99MsMax,
      },
    ];
  });
}

/** Returns the point at half of peak throughput. */
function halfOf({ points }: LatencySeries): LatencySeries['points'][number] | undefined {
  return points.find(({ share }) => share === 0.5);
}

function scaleGoals({ scale }: ReportResults): GoalRow[] {
  const [few, many] = scale?.points ?? [];
  const keys = many === undefined ? '10,000,000' : rate(many.keys).replace('/s', '');
  const shares =
    few === undefined || many === undefined
      ? undefined
      : Object.entries(many.perSecond).map(([name, each]) => ({
          name,
          share: each / (few.perSecond[name] ?? Number.NaN),
        }));
  return [
    {
      goal: `${keys} keys of 100 bytes on one node: at least 75 % of the throughput of 100,000 keys`,
      measured: shares?.map(({ name, share }) => `${name} ${percent(share)}`).join(', '),
      reached: shares?.every(({ share }) => share >= 0.75),
    },
  ];
}

function overloadGoals({ overload }: ReportResults): GoalRow[] {
  return (overload?.loads ?? []).map((each) => ({
    goal: `${overload?.options.times} x the peak of ${each.name}: p99 of what is admitted at most 2 x that at the peak`,
    measured: `${milliseconds(each.p99Ms)} and ${milliseconds(each.peakP99Ms)}`,
    reached: each.goodputPerSecond > 0 && each.p99Ms <= 2 * each.peakP99Ms,
  }));
}

function rate(perSecond: number): string {
  return `${whole(perSecond)}/s`;
}

function milliseconds(ms: number): string {
  return `${ms.toFixed(1)} ms`;
}
