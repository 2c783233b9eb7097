/** Measures several loads in interleaved rounds, so that noise on the machine affects them equally. */

import { fill, type LoadFigures, type LoadSpec, type LoadTimes, load } from './commands/load.ts';
import { figureCells, whole } from './report/format.ts';
import { type LoadMedian, loadMedian } from './report/median.ts';
import { columnTable } from './report/table.ts';
import { notify, type Session, type SystemName, say, systemNames } from './session.ts';
import type { Cluster } from './targets/cluster.ts';

export interface LoadRow {
  readonly system: SystemName;
  /** Unique within its system. */
  readonly name: string;
  readonly spec: LoadSpec;
}

export interface LoadRowResult {
  readonly system: SystemName;
  readonly name: string;
  readonly median: LoadMedian;
}

export interface InterleavedOptions extends LoadTimes {
  readonly rounds: number;
}

/** Loads the initial data, then runs the rows of every installed system. */
export async function interleaved(
  session: Session,
  rows: readonly LoadRow[],
  options: InterleavedOptions,
): Promise<LoadRowResult[]> {
  const runs: { row: LoadRow; cluster: Cluster; rounds: LoadFigures[] }[] = [];
  for (const row of rows) {
    const cluster = await session.cluster(row.system);
    if (cluster === undefined) continue;
    await fillOnce(cluster, row.spec);
    runs.push({ row, cluster, rounds: [] });
  }
  // Kindred and Cassandra need a JIT warm-up. etcd is compiled ahead of time.
  for (const { row, cluster } of runs)
    if (!session.quick || row.system !== 'cassandra') await prime(row, cluster, options);
  for (let round = 1; round <= options.rounds; round++) {
    for (const { row, cluster, rounds } of runs) {
      const figures = await load(cluster, row.spec, options);
      rounds.push(figures);
      notify(`round ${round} of ${options.rounds}: ${row.system} ${row.name}: ${whole(figures.perSecond)}/s`);
    }
  }
  return runs.map(({ row, rounds }) => ({ system: row.system, name: row.name, median: loadMedian(rounds) }));
}

/** The number and length of the warm-up runs. */
interface Priming {
  readonly windowMs: number;
  readonly timesMax: number;
}

/** Cassandra needs longer, because a JVM compiles hot code late and in two tiers, and four JVMs share the cores. */
const primings: Readonly<Partial<Record<SystemName, Priming>>> = {
  kindred: { windowMs: 500, timesMax: 1 },
  cassandra: { windowMs: 5_000, timesMax: 48 },
};
/** A speedup of this factor over the best run so far means that code is still being compiled. */
const fasterByAtLeast = 1.03;
/** A JVM's rate rises in steps, so one run without a gain doesn't show that it is warm. Later loads share most code with the first. */
const runsWithoutGain = { first: 5, later: 2 } as const;
const primed = new WeakMap<Cluster, Set<string>>();

/** Warms up the cluster once for each kind of operation. */
async function prime(row: LoadRow, cluster: Cluster, { warmUpMs }: LoadTimes): Promise<void> {
  const { system, spec } = row;
  const priming = primings[system];
  if (priming === undefined) return;
  const { windowMs, timesMax } = priming;
  const before = primed.get(cluster) ?? new Set();
  primed.set(cluster, before);
  const { target, mix, readLevel, writeLevel } = spec;
  const kind = JSON.stringify([target, mix.shares, readLevel, writeLevel]);
  if (before.has(kind)) return;
  before.add(kind);
  let best = 0;
  const wanted = before.size === 1 ? runsWithoutGain.first : runsWithoutGain.later;
  for (let time = 1, without = 0; time <= timesMax && without < wanted; time++) {
    const { perSecond } = await load(cluster, row.spec, { warmUpMs, windowMs });
    if (timesMax > 1) notify(`warming up ${system} ${row.name}: ${whole(perSecond)}/s`);
    if (perSecond < best * fasterByAtLeast) without++;
    else [best, without] = [perSecond, 0];
  }
}

/** The number of keys already written to each cluster, by value size. */
const filled = new WeakMap<Cluster, Map<number, number>>();

/** Writes the keys of `spec` unless they already exist. */
export async function fillOnce(cluster: Cluster, spec: LoadSpec): Promise<void> {
  const { target, keys, valueBytes, bucket } = spec;
  if (target === 'no-op' || target === 'bare') return;
  const before = filled.get(cluster) ?? new Map<number, number>();
  filled.set(cluster, before);
  if ((before.get(valueBytes) ?? 0) >= keys) return;
  if (keys >= 100_000) notify(`writing ${keys.toLocaleString('en')} keys of ${valueBytes} bytes`);
  const family = target.startsWith('kindred') ? 'kindred' : target.startsWith('etcd') ? 'etcd' : target;
  await fill(cluster, { target: family, keys, valueBytes, ...(bucket !== undefined && { bucket }) });
  before.set(valueBytes, keys);
}

/** Prints the results and any failures under `heading`, and saves them as `kind`. Returns exit code 1 if an operation failed. */
export async function conclude(
  session: Session,
  kind: string,
  heading: string,
  { options, rows }: { readonly options: InterleavedOptions; readonly rows: readonly LoadRowResult[] },
): Promise<number> {
  say(`\n${heading}; medians of ${options.rounds} rounds of ${options.windowMs / 1000} s\n`);
  say(loadTable(rows));
  await session.keepResults(kind, { options, rows });
  const failed = rows.filter(({ median }) => median.failures > 0);
  for (const { system, name, median } of failed)
    say(`${system} ${name}: failures ${JSON.stringify(median.failuresByCode)}`);
  return failed.length === 0 ? 0 : 1;
}

function loadTable(results: readonly LoadRowResult[]): string {
  return columnTable(
    ['', '', 'ops/s', 'p50 ms', 'p99 ms', 'p99.9 ms', 'CPU us/op', 'client us/op'],
    results.map((result) => [systemNames[result.system], ...loadCells(result)]),
  );
}

function loadCells({ name, median: figures }: LoadRowResult): readonly string[] {
  return [
    figures.failures > 0 ? `${name} (${figures.failures} FAILED)` : name,
    ...figureCells(figures),
    figures.cpuMicros?.toFixed(1) ?? '-',
    figures.generatorCpuMicros.toFixed(1),
  ];
}
