/**
 * `bench latency` measures latency from each operation's scheduled start, at fixed fractions of peak throughput. It also measures
 * at half of the peak while anti-entropy runs on all nodes and large writes keep the storage engine compacting.
 */

import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { fillOnce } from '../interleaved.ts';
import { loadBusyNodes } from '../profiling/busy-nodes.ts';
import { watchTableWrites } from '../profiling/table-writes.ts';
import { figureCells, whole } from '../report/format.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, type SystemName, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { type LoadFigures, type LoadSpec, type LoadTimes, load, plainLoad } from './load.ts';

export interface LatencyOptions extends LoadTimes {
  /** Fractions of peak throughput. */
  readonly shares: readonly number[];
}

/** One point on a latency curve. */
export interface LatencyPoint {
  /** The fraction of peak throughput. */
  readonly share: number;
  readonly askedPerSecond: number;
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
  readonly p999Ms: number;
  readonly sendLagP99Ms: number;
  /** CPU time of all servers per operation. */
  readonly cpuMicros: number | undefined;
  readonly failures: number;
}

export interface LatencySeries {
  readonly system: SystemName;
  readonly name: string;
  /** The throughput at the best concurrency. */
  readonly peakPerSecond: number;
  readonly points: readonly LatencyPoint[];
}

/** A measurement at half of the peak, with background work. */
export interface BusyPoint extends LatencyPoint {
  readonly name: string;
  /** The number of tables that flushes and compactions wrote on all nodes during the measurement. */
  readonly tables: number;
}

const connections = 12;
const peakInFlight = 16;
const pipelinePeakInFlight = 512;
const streams = 3;
/** The fraction of peak throughput to use while the nodes have background work. */
export const busyShare = 0.5;
const busySeconds = 10;
const one = ConsistencyLevel.CONSISTENCY_LEVEL_ONE;

export interface Series {
  readonly system: SystemName;
  readonly name: string;
  readonly spec: Omit<LoadSpec, 'arrivals'>;
}

const put = { mix: { shares: { update: 1 }, distribution: 'uniform' } } as const;
export const unaryPut: Series = {
  system: 'kindred',
  name: 'put QUORUM',
  spec: { ...plainLoad, ...put, target: 'kindred', connections },
};
export const unaryGet: Series = {
  system: 'kindred',
  name: 'get QUORUM',
  spec: { ...plainLoad, target: 'kindred', connections },
};
const etcdPut: Series = { system: 'etcd', name: 'put', spec: { ...unaryPut.spec, target: 'etcd' } };
const etcdGet: Series = {
  system: 'etcd',
  name: 'get linearizable',
  spec: { ...unaryGet.spec, target: 'etcd' },
};
const allSeries: readonly Series[] = [
  unaryPut,
  etcdPut,
  unaryGet,
  etcdGet,
  {
    system: 'kindred',
    name: 'pipelined put QUORUM',
    spec: { ...plainLoad, ...put, target: 'kindred-pipeline', connections: streams },
  },
  {
    system: 'kindred',
    name: 'pipelined get ONE',
    spec: { ...plainLoad, target: 'kindred-pipeline', connections: streams, readLevel: one },
  },
];

/** Returns exit code 1 if an operation failed. */
export async function runLatency(session: Session, options: LatencyOptions): Promise<number> {
  const series: LatencySeries[] = [];
  for (const each of allSeries) {
    const cluster = await session.cluster(each.system);
    if (cluster !== undefined) series.push(await curve(cluster, each, options));
  }
  const busy = await whileBusy(session, series, options);
  say(`\nlatency from each operation's scheduled start, ${options.windowMs / 1000} s at each rate\n`);
  const row = (name: string, point: LatencyPoint): string[] => [
    name,
    `${Math.round(point.share * 100)} % of peak${point.failures > 0 ? ` (${point.failures} FAILED)` : ''}`,
    whole(point.askedPerSecond),
    ...figureCells(point),
    point.sendLagP99Ms.toFixed(2),
    point.cpuMicros?.toFixed(0) ?? '-',
  ];
  say(
    columnTable(
      ['', '', 'offered/s', 'ops/s', 'p50 ms', 'p99 ms', 'p99.9 ms', 'client p99 ms', 'CPU us/op'],
      [
        ...series.flatMap(({ system, name, points }) =>
          points.map((point) => row(`${system} ${name}`, point)),
        ),
        ...busy.map((point) => row(`kindred ${point.name}, busy (${point.tables} tables written)`, point)),
      ],
    ),
  );
  await session.keepResults('latency', { options, series, busy });
  const failed = [...series.flatMap(({ points }) => points), ...busy].some(({ failures }) => failures > 0);
  return failed ? 1 : 0;
}

/** Returns the peak throughput in operations per second, at the system's best concurrency. */
export async function peakOf(cluster: Cluster, series: Series, times: LoadTimes): Promise<number> {
  const { system, name } = series;
  const spec = { ...series.spec, arrivals: { kind: 'closed', inFlight: inFlightOf(series) } } as const;
  await fillOnce(cluster, spec);
  // Extend the warm-up so that the hot code is JIT-compiled.
  const { perSecond } = await load(cluster, spec, { ...times, warmUpMs: times.warmUpMs + times.windowMs });
  if (perSecond === 0)
    throw new Error(`${system} ${name}: peak throughput is 0 because the machine is too busy`);
  notify(`${system} ${name}: peak ${whole(perSecond)}/s`);
  return perSecond;
}

async function curve(cluster: Cluster, series: Series, options: LatencyOptions): Promise<LatencySeries> {
  const { system, name } = series;
  const peakPerSecond = await peakOf(cluster, series, options);
  const points: LatencyPoint[] = [];
  for (const share of options.shares) {
    const figures = await atRate(cluster, series, peakPerSecond * share, options);
    points.push(pointOf(share, peakPerSecond * share, figures));
    notify(`${system} ${name}: ${Math.round(share * 100)} % of peak: p99 ${figures.p99Ms.toFixed(2)} ms`);
  }
  return { system, name, peakPerSecond, points };
}

function inFlightOf({ spec }: Series): number {
  return spec.target === 'kindred-pipeline' ? pipelinePeakInFlight : peakInFlight;
}

function atRate(cluster: Cluster, series: Series, perSecond: number, times: LoadTimes): Promise<LoadFigures> {
  return load(cluster, specAtRate(series, perSecond), times);
}

export function specAtRate({ spec }: Series, perSecond: number): LoadSpec {
  return { ...spec, arrivals: { kind: 'open', perSecond, whenFull: 'wait' } };
}

function pointOf(share: number, askedPerSecond: number, figures: LoadFigures): LatencyPoint {
  const { perSecond, p50Ms, p99Ms, p999Ms, sendLagP99Ms, cpuMicros, failures } = figures;
  return { share, askedPerSecond, perSecond, p50Ms, p99Ms, p999Ms, sendLagP99Ms, cpuMicros, failures };
}

async function whileBusy(
  session: Session,
  series: readonly LatencySeries[],
  options: LatencyOptions,
): Promise<BusyPoint[]> {
  const cluster = await session.kindred();
  const points: BusyPoint[] = [];
  for (const each of [unaryPut, unaryGet]) {
    const peak = series.find(({ system, name }) => system === each.system && name === each.name);
    if (peak === undefined) continue;
    const times = { ...options, windowMs: Math.max(options.windowMs, busySeconds * 1000) };
    const stopWatching = watchTableWrites(cluster);
    const { peakPerSecond: putsPerSecond } = series.find(({ name }) => name === unaryPut.name) ?? peak;
    const spec = specAtRate(each, peak.peakPerSecond * busyShare);
    const figures = await loadBusyNodes(cluster, spec, { ...times, putsPerSecond });
    const point = pointOf(busyShare, peak.peakPerSecond * busyShare, figures);
    points.push({ ...point, name: each.name, tables: stopWatching().flat().length });
  }
  return points;
}
