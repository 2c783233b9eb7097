/**
 * `bench nodes` measures the cost of an operation as the cluster grows. The nodes share one machine's cores, so throughput is
 * meaningless. Instead, it reports CPU time per operation at a low fixed rate, minus idle CPU time.
 */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { fillOnce } from '../interleaved.ts';
import { epochMs } from '../measurement.ts';
import { cpuPerSecond } from '../profiling/cpu-time.ts';
import { median } from '../report/median.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { type LoadSpec, load, plainLoad } from './load.ts';

export interface NodesOptions {
  readonly counts: readonly number[];
  readonly rounds: number;
  readonly perSecond: number;
}

/** The results for one cluster size. */
export interface NodesPoint {
  readonly nodes: number;
  /** The CPU time of one idle node, in milliseconds per second. */
  readonly idleMsPerSecond: number;
  /** The CPU time of all nodes per operation, minus their idle CPU time. */
  readonly cpuMicros: Readonly<Record<string, number>>;
}

const times = { warmUpMs: 2_000, windowMs: 3_000 };
const idleMs = 4_000;

/** Always returns exit code 0. */
export async function runNodes(session: Session, options: NodesOptions): Promise<number> {
  const points: NodesPoint[] = [];
  for (const count of options.counts) points.push(await measured(session, count, options));
  say(`\nthree replicas, 100 bytes, unary, ${options.perSecond}/s; medians of ${options.rounds} rounds\n`);
  say(columnTable(nodesHead, nodesRows(points)));
  await session.keepResults('nodes', { options, points });
  return 0;
}

export const nodesHead: readonly string[] = [
  'nodes',
  '',
  'idle, CPU ms/s each',
  'put QUORUM, CPU us/op',
  'get QUORUM, CPU us/op',
];

export function nodesRows(points: readonly NodesPoint[]): readonly (readonly string[])[] {
  return points.map(({ nodes, idleMsPerSecond, cpuMicros }) => [
    String(nodes),
    '',
    idleMsPerSecond.toFixed(1),
    ...Object.values(cpuMicros).map((micros) => micros.toFixed(0)),
  ]);
}

async function measured(session: Session, nodes: number, options: NodesOptions): Promise<NodesPoint> {
  const name = `nodes-${nodes}`;
  const directory = join(session.directory, name);
  const cluster = await session.own(name, async () =>
    session.warm(await startKindred({ directory, engine: session.engine, nodes })),
  );
  const base: LoadSpec = {
    ...plainLoad,
    target: 'kindred',
    connections: nodes * 2,
    arrivals: { kind: 'open', perSecond: options.perSecond, whenFull: 'wait' },
  };
  const put: LoadSpec = { ...base, mix: { shares: { update: 1 }, distribution: 'uniform' } };
  await fillOnce(cluster, base);
  for (const spec of [put, base]) await load(cluster, spec, times);
  const idle: number[] = [];
  const puts: number[] = [];
  const gets: number[] = [];
  for (let round = 0; round < options.rounds; round++) {
    // Let the previous load's background work finish before measuring idle CPU time.
    await sleep(1_000);
    const fromMs = epochMs();
    const cpu = (await cpuPerSecond(cluster, { fromMs, untilMs: fromMs + idleMs })) ?? [];
    const idleMicros = cpu.reduce((sum, each) => sum + each, 0);
    idle.push(idleMicros);
    for (const [spec, into] of [
      [put, puts],
      [base, gets],
    ] as const) {
      const { cpuMicros = Number.NaN, perSecond } = await load(cluster, spec, times);
      into.push(cpuMicros - idleMicros / perSecond);
    }
  }
  await session.stop(name);
  notify(`${nodes} nodes: put ${median(puts).toFixed(0)} us, get ${median(gets).toFixed(0)} us`);
  return {
    nodes,
    idleMsPerSecond: median(idle) / 1000 / nodes,
    cpuMicros: { put: median(puts), get: median(gets) },
  };
}
