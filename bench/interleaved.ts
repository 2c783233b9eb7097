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
  // Each load runs code that V8 hasn't compiled yet. etcd is compiled ahead of time.
  for (const { row, cluster } of runs)
    if (row.system === 'kindred') await load(cluster, row.spec, { ...options, windowMs: 500 });
  for (let round = 1; round <= options.rounds; round++) {
    for (const { row, cluster, rounds } of runs) {
      const figures = await load(cluster, row.spec, options);
      rounds.push(figures);
      notify(`round ${round} of ${options.rounds}: ${row.system} ${row.name}: ${whole(figures.perSecond)}/s`);
    }
  }
  return runs.map(({ row, rounds }) => ({ system: row.system, name: row.name, median: loadMedian(rounds) }));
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
