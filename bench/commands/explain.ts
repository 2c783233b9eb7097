/**
 * `bench latency --explain` reports what the slowest gets and puts waited for, at half of peak throughput during anti-entropy and
 * compaction. It joins the slow requests by time with the traces that the nodes record (`node-probe.ts`).
 */

import { mkdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { epochMs } from '../measurement.ts';
import { loadBusyNodes } from '../profiling/busy-nodes.ts';
import { historyOf, type NodeRecord } from '../profiling/node-record.ts';
import {
  type CauseShare,
  causesOf,
  type NodeHistory,
  noCoreCause,
  type Span,
  stallsIn,
} from '../profiling/slow-causes.ts';
import { watchTableWrites } from '../profiling/table-writes.ts';
import { whole } from '../report/format.ts';
import { columnTable } from '../report/table.ts';
import { type Session, say } from '../session.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { busyShare, peakOf, type Series, unaryGet, unaryPut } from './latency.ts';
import { type LoadFigures, type LoadTimes, load } from './load.ts';

export interface ExplainOptions extends LoadTimes {
  /** If false, the nodes have no background work, so only client load causes delays. */
  readonly isBusy: boolean;
  /** The number of keys with small values. */
  readonly keys: number;
}

interface Measured extends Span {
  readonly series: Series;
  readonly figures: LoadFigures;
}

const slowestShare = 0.01;
const clusterName = 'explained';
const causesShown = 12;
/** Shorter stalls don't delay requests much. */
const stallMsShown = 5;

/** Returns exit code 1 if an operation failed. */
export async function runExplain(
  session: Session,
  { isBusy, keys, ...times }: ExplainOptions,
): Promise<number> {
  const directory = join(session.directory, clusterName);
  const recordDirectory = join(directory, 'records');
  await mkdir(recordDirectory, { recursive: true });
  const cluster = await session.own(clusterName, async () =>
    session.warm(await startKindred({ directory, engine: session.engine, recordDirectory })),
  );
  const stopWatching = watchTableWrites(cluster);
  const measured: Measured[] = [];
  const [put, get] = [unaryPut, unaryGet].map((series) => ({
    ...series,
    spec: { ...series.spec, keys },
  })) as [Series, Series];
  const putsPerSecond = await peakOf(cluster, put, times);
  const getsPerSecond = await peakOf(cluster, get, times);
  for (const [series, peak] of [
    [put, putsPerSecond],
    [get, getsPerSecond],
  ] as const) {
    const perSecond = peak * busyShare;
    const spec = {
      ...series.spec,
      slowestShare,
      arrivals: { kind: 'open', perSecond, whenFull: 'wait' },
    } as const;
    const fromMs = epochMs();
    const figures = isBusy
      ? await loadBusyNodes(cluster, spec, { ...times, putsPerSecond })
      : await load(cluster, spec, times);
    measured.push({ series, figures, fromMs, untilMs: epochMs() });
  }
  // The nodes write their traces when they stop.
  await session.stop(clusterName);
  const records = await Promise.all(
    cluster.processes.map((_, index) => readRecord(join(recordDirectory, `n${index + 1}.json`))),
  );
  const tableWrites = stopWatching();
  const nodes = records.map((record, index) => historyOf(`n${index + 1}`, record, tableWrites[index] ?? []));
  for (const each of measured) {
    sayCauses(each, nodes);
    sayStalls(each, nodes);
  }
  sayFailures(records);
  return measured.some(({ figures }) => figures.failures > 0) ? 1 : 0;
}

async function readRecord(path: string): Promise<NodeRecord> {
  return JSON.parse(await readFile(path, 'utf8')) as NodeRecord;
}

function sayCauses({ series: { name }, figures }: Measured, nodes: readonly NodeHistory[]): void {
  const { perSecond, p50Ms, p99Ms, maxMs, slowest, failures } = figures;
  say(
    `\n${name}: ${whole(perSecond)}/s, p50 ${p50Ms.toFixed(1)} ms, p99 ${p99Ms.toFixed(1)} ms, ` +
      `longest ${maxMs.toFixed(0)} ms, ${failures} failed. The slowest ${slowest.length} mostly waited for:\n`,
  );
  const causes = causesOf(slowest, nodes);
  sayTable(causes, nodes);
  if (!causes.some(({ cause }) => cause.endsWith(noCoreCause))) return;
  say('\nother processes kept the machine busy; apart from that, the requests mostly waited for:\n');
  sayTable(causesOf(slowest, nodes, noCoreCause), nodes);
}

function sayTable(causes: readonly CauseShare[], nodes: readonly NodeHistory[]): void {
  say(
    columnTable(
      ['cause', 'example', 'share', 'longest ms'],
      causes.slice(0, causesShown).map((cause) => causeCells(cause, nodes)),
    ),
  );
}

/** Prints the longest event-loop iterations by CPU time, which excludes interference from other processes. */
function sayStalls(span: Span, nodes: readonly NodeHistory[]): void {
  const stalls = stallsIn(span, nodes).filter(({ longestCpuMs }) => longestCpuMs >= stallMsShown);
  if (stalls.length === 0) return;
  say('\nthe longest event-loop iterations, by CPU time:\n');
  const rows = stalls
    .slice(0, causesShown)
    .map(({ name, times, cpuMs, longestCpuMs }) => [
      name,
      '',
      String(times),
      cpuMs.toFixed(0),
      longestCpuMs.toFixed(1),
    ]);
  say(columnTable(['', '', 'times', 'total CPU ms', 'longest'], rows));
}

function causeCells(
  { cause, share, longestMs, example }: CauseShare,
  nodes: readonly NodeHistory[],
): string[] {
  const { node, dueMs, respondedMs } = example;
  return [
    cause,
    `${(respondedMs - dueMs).toFixed(0)} ms at ${nodes[node]?.name}, ${new Date(dueMs).toISOString().slice(11, 23)}`,
    `${(share * 100).toFixed(0)} %`,
    longestMs.toFixed(0),
  ];
}

/** Prints the requests that the nodes rejected or failed, and the reason for each. */
function sayFailures(records: readonly NodeRecord[]): void {
  const counts = new Map<string, number>();
  for (const { failures } of records) {
    for (const [name, count] of Object.entries(failures)) counts.set(name, (counts.get(name) ?? 0) + count);
  }
  for (const [name, count] of [...counts].sort((a, b) => b[1] - a[1])) say(`${count} x ${name}`);
}
