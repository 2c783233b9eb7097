/**
 * `bench overload` offers a multiple of peak throughput at a fixed rate. It measures goodput, the latency of admitted requests,
 * memory use and recovery time. It also tests a client that stops reading.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { fillOnce } from '../interleaved.ts';
import { startDriver } from '../load/driver.ts';
import { openWorker } from '../load/load-generator.ts';
import type { LoadSecond } from '../load/load-job.ts';
import { epochMs } from '../measurement.ts';
import { whole } from '../report/format.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { type LoadSpec, type LoadTimes, load, plainLoad, residentBytes } from './load.ts';

export interface OverloadOptions {
  /** The offered load, as a multiple of peak throughput. */
  readonly times: number;
  readonly seconds: number;
}

interface OverloadResult {
  readonly name: string;
  readonly peakPerSecond: number;
  readonly peakP99Ms: number;
  readonly peakResidentBytes: number;
  readonly offeredPerSecond: number;
  /** Successful operations per second. Excludes operations that were rejected, late or shed by the client. */
  readonly goodputPerSecond: number;
  readonly p99Ms: number;
  readonly failuresByCode: Readonly<Record<string, number>>;
  readonly shed: number;
  /** The peak resident memory of any node. */
  readonly residentBytesMax: number;
  /** The time until the cluster served half of the peak for a full second at its earlier latency, or `undefined` on timeout. */
  readonly recoverySeconds: number | undefined;
  readonly recovery: readonly LoadSecond[];
}

interface SlowReaderResult {
  readonly requests: number;
  readonly askedBytes: number;
  readonly residentBytesBefore: number;
  readonly residentBytesMax: number;
}

export interface OverloadResults {
  readonly options: OverloadOptions;
  readonly loads: readonly OverloadResult[];
  readonly slowReader: SlowReaderResult;
}

const connections = 48;
const peakInFlight = 8;
/** The client's deadline. Later responses are useless. */
const timeoutMs = 1_000;
const recoverySecondsMax = 15;
/** The cluster has recovered when one second reaches this fraction of the rate, within the latency multiple below. */
const recoveredShare = 0.95;
const recoveredP99Times = 2;
const recoveredP99MsMin = 10;
const pollMs = 250;

/** Always returns exit code 0. The table shows the outcome. */
export async function runOverload(session: Session, options: OverloadOptions): Promise<number> {
  const cluster = await session.kindred();
  const loads: OverloadResult[] = [];
  for (const [name, kind] of [
    ['put QUORUM', 'update'],
    ['get QUORUM', 'read'],
  ] as const) {
    const spec = {
      ...plainLoad,
      target: 'kindred',
      connections,
      timeoutMs,
      mix: { shares: { [kind]: 1 }, distribution: 'uniform' },
    } as const;
    loads.push(await overloaded(cluster, name, spec, options));
  }
  const slowReader = await measureStalledReader(cluster);
  say(
    `\n${options.times} times the peak for ${options.seconds} s; deadline ${timeoutMs} ms; latencies of successful requests\n`,
  );
  say(overloadTable(loads));
  for (const { name, failuresByCode, shed } of loads) {
    say(
      `${name}: rejected or failed, by gRPC code: ${JSON.stringify(failuresByCode)}; shed by the client: ${shed}`,
    );
  }
  say(slowReaderText(slowReader));
  await session.keepResults('overload', { options, loads, slowReader } satisfies OverloadResults);
  return 0;
}

export function overloadTable(loads: readonly OverloadResult[]): string {
  return columnTable(overloadHead, overloadRows(loads));
}

export const overloadHead: readonly string[] = [
  '',
  'recovery',
  'peak/s',
  'offered/s',
  'goodput/s',
  'of peak',
  'p99 ms at peak',
  'p99 ms',
  'MiB at peak',
  'MiB at most',
];

export function overloadRows(loads: readonly OverloadResult[]): readonly (readonly string[])[] {
  return loads.map((each) => [
    each.name,
    each.recoverySeconds === undefined
      ? `not within ${recoverySecondsMax} s`
      : `within ${each.recoverySeconds} s`,
    ...[each.peakPerSecond, each.offeredPerSecond, each.goodputPerSecond].map((rate) => whole(rate)),
    `${((100 * each.goodputPerSecond) / each.peakPerSecond).toFixed(0)} %`,
    each.peakP99Ms.toFixed(1),
    each.p99Ms.toFixed(1),
    mebibytes(each.peakResidentBytes),
    mebibytes(each.residentBytesMax),
  ]);
}

export function slowReaderText(result: SlowReaderResult): string {
  const { requests, askedBytes, residentBytesBefore, residentBytesMax } = result;
  return (
    `a client that stops reading: requested ${mebibytes(askedBytes)} MiB in ${requests} gets of 100 KiB and read nothing; ` +
    `the node's memory went from ${mebibytes(residentBytesBefore)} to at most ${mebibytes(residentBytesMax)} MiB`
  );
}

async function overloaded(
  cluster: Cluster,
  name: string,
  spec: Omit<LoadSpec, 'arrivals'>,
  options: OverloadOptions,
): Promise<OverloadResult> {
  const times: LoadTimes = { warmUpMs: 3_000, windowMs: 5_000 };
  const closed = { ...spec, arrivals: { kind: 'closed', inFlight: peakInFlight } } as const;
  await fillOnce(cluster, closed);
  const peak = await load(cluster, closed, times);
  if (peak.perSecond === 0) throw new Error(`${name}: peak throughput is 0 because the machine is too busy`);
  const half = { kind: 'open', perSecond: peak.perSecond / 2, whenFull: 'wait' } as const;
  const before = await load(cluster, { ...spec, arrivals: half }, { warmUpMs: 1_000, windowMs: 4_000 });
  const offeredPerSecond = peak.perSecond * options.times;
  notify(`${name}: peak ${Math.round(peak.perSecond)}/s; offering ${Math.round(offeredPerSecond)}/s`);

  const job = { ...spec, kind: 'load', endpoints: cluster.endpoints } as const;
  const [flood, probe] = await Promise.all([
    startDriver({ ...job, arrivals: { kind: 'open', perSecond: offeredPerSecond, whenFull: 'shed' } }),
    startDriver({ ...job, arrivals: half }),
  ]);
  const fromMs = epochMs() + 1_000;
  const untilMs = fromMs + options.seconds * 1000;
  const flooding = flood.run({ fromMs, untilMs });
  const residentBytesMax = await mostResident(cluster, untilMs);
  const recovering = probe.run({ fromMs: untilMs, untilMs: untilMs + recoverySecondsMax * 1000 });
  const [flooded, { seconds: recovery }] = await Promise.all([flooding, recovering]);
  for (const server of cluster.processes) server.assertRunning();

  const p99MsMax = Math.max(recoveredP99MsMin, recoveredP99Times * before.p99Ms);
  const well = recovery.findIndex(
    ({ operations, p99Ms }) => operations >= half.perSecond * recoveredShare && p99Ms <= p99MsMax,
  );
  return {
    name,
    peakPerSecond: peak.perSecond,
    peakP99Ms: peak.p99Ms,
    peakResidentBytes: Math.max(...peak.residentBytes),
    offeredPerSecond,
    goodputPerSecond: flooded.operations / options.seconds,
    p99Ms: flooded.p99Ms,
    failuresByCode: flooded.failuresByCode,
    shed: flooded.shed,
    residentBytesMax,
    recoverySeconds: well === -1 ? undefined : well + 1,
    recovery,
  };
}

/** Returns the peak resident memory of any node until `untilMs`. */
async function mostResident(cluster: Cluster, untilMs: number): Promise<number> {
  let most = 0;
  while (epochMs() < untilMs) {
    most = Math.max(most, ...residentBytes(cluster));
    await sleep(Math.min(pollMs, Math.max(1, untilMs - epochMs())));
  }
  return most;
}

const slowValueBytes = 100 * 1024;
const slowKeys = 500;
const slowRequests = 4_000;
const slowSeconds = 10;

/** Grants the node a 2 GiB flow-control window, requests far more than 32 MiB, and reads nothing. */
async function measureStalledReader(cluster: Cluster): Promise<SlowReaderResult> {
  const spec: LoadSpec = {
    ...plainLoad,
    target: 'kindred-pipeline',
    connections: 3,
    valueBytes: slowValueBytes,
    keys: slowKeys,
    arrivals: { kind: 'closed', inFlight: 16 },
  };
  await fillOnce(cluster, spec);
  // Let the heap grow to the size that these responses normally need.
  await load(cluster, spec, { warmUpMs: 2_000, windowMs: 2_000 });
  const [endpoint = ''] = cluster.endpoints;
  const [first] = cluster.processes;
  const lookAt = (): number => first?.memory()?.residentBytes ?? 0;
  const residentBytesBefore = lookAt();
  const worker = await openWorker(endpoint, { ...spec, kind: 'load', endpoints: [endpoint] });
  worker.stopReading();
  let requests = 0;
  while (requests < slowRequests && worker.free > 0) worker.send('read', requests++ % slowKeys, () => {});
  let residentBytesMax = residentBytesBefore;
  const untilMs = performance.now() + slowSeconds * 1000;
  while (performance.now() < untilMs) {
    residentBytesMax = Math.max(residentBytesMax, lookAt());
    await sleep(pollMs);
  }
  worker.close();
  return { requests, askedBytes: requests * slowValueBytes, residentBytesBefore, residentBytesMax };
}

function mebibytes(bytes: number): string {
  return (bytes / 2 ** 20).toFixed(0);
}
