/** `bench scale` compares startup time, memory and throughput with many and with few keys, using 100-byte values. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { whole } from '../report/format.ts';
import { loadMedian } from '../report/median.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import type { Memory } from '../targets/server-process.ts';
import { fill, type LoadFigures, type LoadSpec, load, plainLoad } from './load.ts';

export interface ScaleOptions {
  readonly keys: number;
  readonly fewKeys: number;
  readonly nodes: number;
  readonly rounds: number;
  readonly seconds: number;
  /** The data directory of an earlier run with `--keep`, to use instead of writing the data again. */
  readonly reuse: string | undefined;
}

/** The results for one key count. */
export interface ScalePoint {
  readonly keys: number;
  /** `undefined` if the data came from an earlier run. */
  readonly fillSeconds: number | undefined;
  /** The time from process start until the node responds. */
  readonly openSeconds: number;
  /** The largest node's anonymous memory after startup (see `server-process.ts`). This and the next two fields are 0 without /proc. */
  readonly ownBytesOpened: number;
  /** The maximum after any of the loads. */
  readonly ownBytes: number;
  readonly mappedBytes: number;
  readonly perSecond: Readonly<Record<string, number>>;
  readonly p99Ms: Readonly<Record<string, number>>;
  readonly failures: number;
}

const openMsMax = 120_000;
const warmUpMsMax = 3_000;
const update = { shares: { update: 1 }, distribution: 'uniform' } as const;
const unary = { target: 'kindred', connections: 8, arrivals: { kind: 'closed', inFlight: 8 } } as const;
const pipelined = {
  target: 'kindred-pipeline',
  connections: 2,
  arrivals: { kind: 'closed', inFlight: 256 },
} as const;

/** Keys are chosen uniformly, which is the worst case for every cache. */
const loads: Readonly<Record<string, LoadSpec>> = {
  'unary get': { ...plainLoad, ...unary },
  'unary put': { ...plainLoad, ...unary, mix: update },
  'pipelined get': { ...plainLoad, ...pipelined },
  'pipelined put': { ...plainLoad, ...pipelined, mix: update },
};

/** Returns exit code 1 if an operation failed. */
export async function runScale(session: Session, options: ScaleOptions): Promise<number> {
  const { keys, fewKeys, nodes, reuse } = options;
  for (const each of [fewKeys, keys]) {
    if (reuse === undefined || existsSync(join(reuse, nameOf(each, nodes)))) continue;
    throw new Error(
      `${reuse} has no data for ${each} keys on ${nodesText(nodes)}; run \`scale --keep\` to create the data and print its location`,
    );
  }
  const points = [await measured(session, options, fewKeys), await measured(session, options, keys)];
  say(`\n${nodesText(nodes)}, values of 100 bytes, uniform\n`);
  say(columnTable(scaleHead(points), scaleRows(points)));
  say('');
  say(
    columnTable(
      ['keys', '', ...Object.keys(loads).map((name) => `${name} p99 ms`)],
      points.map((point) => [
        whole(point.keys),
        '',
        ...Object.values(point.p99Ms).map((ms) => ms.toFixed(2)),
      ]),
    ),
  );
  // The report shows the results for one node.
  await session.keepResults(nodes === 1 ? 'scale' : 'cluster-scale', { options, points });
  return points.some(({ failures }) => failures > 0) ? 1 : 0;
}

export function scaleHead(points: readonly ScalePoint[]): readonly string[] {
  return [
    'keys',
    'filled in',
    'open s',
    'MiB opened',
    'MiB loaded',
    'MiB of files mapped',
    ...Object.keys(points[0]?.perSecond ?? {}),
  ];
}

export function scaleRows(points: readonly ScalePoint[]): readonly (readonly string[])[] {
  const [few] = points;
  return points.map((point) => [
    `${point.keys.toLocaleString('en')}${point.failures > 0 ? ` (${point.failures} operations failed)` : ''}`,
    point.fillSeconds === undefined ? '' : `${point.fillSeconds.toFixed(0)} s`,
    point.openSeconds.toFixed(1),
    ...[point.ownBytesOpened, point.ownBytes, point.mappedBytes].map((bytes) => (bytes / 2 ** 20).toFixed(0)),
    ...Object.entries(point.perSecond).map(([name, rate]) => {
      const share = point === few ? '' : ` (${((100 * rate) / (few?.perSecond[name] ?? 0)).toFixed(0)} %)`;
      return `${whole(rate)}${share}`;
    }),
  ]);
}

function nodesText(nodes: number): string {
  return nodes === 1 ? 'one node' : `${nodes} nodes`;
}

function nameOf(keys: number, nodes: number): string {
  return `${nodesText(nodes).replace(' ', '-')}-${keys}`;
}

async function measured(session: Session, options: ScaleOptions, keys: number): Promise<ScalePoint> {
  const { nodes, reuse } = options;
  const name = nameOf(keys, nodes);
  const start = (): Promise<Cluster> =>
    session.own(name, () =>
      startKindred({
        directory: join(reuse ?? session.directory, name),
        engine: session.engine,
        nodes,
        keepsPorts: nodes > 1,
        readyMsMax: openMsMax,
      }),
    );
  let fillSeconds: number | undefined;
  if (reuse === undefined) {
    const filling = performance.now();
    const onProgress = (written: number): void => {
      fillSeconds = (performance.now() - filling) / 1000;
      notify(`${whole(written)} keys written in ${fillSeconds.toFixed(0)} s`);
    };
    await fill(await start(), { target: 'kindred', keys, valueBytes: plainLoad.valueBytes, onProgress });
    // The memory engine would lose its data in a restart.
    if (session.engine !== 'memory') await session.stop(name);
  }
  const opening = performance.now();
  const cluster = await start();
  const openSeconds = (performance.now() - opening) / 1000;
  const largest = (figure: keyof Memory): number =>
    Math.max(...cluster.processes.map((server) => server.memory()?.[figure] ?? 0));
  const ownBytesOpened = largest('ownBytes');
  await session.warm(cluster);
  const perSecond: Record<string, number> = {};
  const p99Ms: Record<string, number> = {};
  let ownBytes = 0;
  let mappedBytes = 0;
  let failures = 0;
  const windowMs = options.seconds * 1000;
  const times = { warmUpMs: Math.min(warmUpMsMax, windowMs), windowMs };
  for (const [load_, spec] of Object.entries(loads)) {
    // Every node gets the same number of connections.
    const connections = Math.ceil(spec.connections / nodes) * nodes;
    const rounds: LoadFigures[] = [];
    while (rounds.length < options.rounds) {
      // With the same seed, a load would find the keys of the previous load in the cache.
      const seed = 1 + Math.floor(Math.random() * 2 ** 31);
      rounds.push(await load(cluster, { ...spec, keys, connections, seed }, times));
    }
    const figures = loadMedian(rounds);
    if (figures.failures > 0) {
      say(`${load_} on ${keys} keys: failures ${JSON.stringify(figures.failuresByCode)}`);
      failures += figures.failures;
    }
    perSecond[load_] = figures.perSecond;
    p99Ms[load_] = figures.p99Ms;
    ownBytes = Math.max(ownBytes, largest('ownBytes'));
    mappedBytes = Math.max(mappedBytes, largest('mappedBytes'));
    notify(`${keys.toLocaleString('en')} keys, ${load_}: ${Math.round(figures.perSecond)}/s`);
  }
  await session.stop(name);
  return {
    keys,
    fillSeconds,
    openSeconds,
    ownBytesOpened,
    ownBytes,
    mappedBytes,
    perSecond,
    p99Ms,
    failures,
  };
}
