/** `bench scale` compares startup time, memory and throughput on one node with many and with few keys, using 100-byte values. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { whole } from '../report/format.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import type { Memory } from '../targets/server-process.ts';
import { fill, type LoadSpec, load, plainLoad } from './load.ts';

export interface ScaleOptions {
  readonly keys: number;
  readonly fewKeys: number;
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
  /** Anonymous memory after startup (see `server-process.ts`). This and the next two fields are 0 without /proc. */
  readonly ownBytesOpened: number;
  /** The maximum after any of the loads. */
  readonly ownBytes: number;
  readonly mappedBytes: number;
  readonly perSecond: Readonly<Record<string, number>>;
  readonly p99Ms: Readonly<Record<string, number>>;
  readonly failures: number;
}

const openMsMax = 120_000;
const noMemory: Memory = { residentBytes: 0, ownBytes: 0, mappedBytes: 0 };
const times = { warmUpMs: 3_000, windowMs: 8_000 };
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
  const { keys, fewKeys, reuse } = options;
  for (const each of [fewKeys, keys]) {
    if (reuse === undefined || existsSync(join(reuse, nameOf(each)))) continue;
    throw new Error(
      `${reuse} has no data for ${each} keys; run \`scale --keep\` to create the data and print its location`,
    );
  }
  const points = [await measured(session, reuse, fewKeys), await measured(session, reuse, keys)];
  say('\none node, values of 100 bytes, uniform\n');
  say(columnTable(scaleHead(points), scaleRows(points)));
  await session.keepResults('scale', { options, points });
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

function nameOf(keys: number): string {
  return `one-node-${keys}`;
}

async function measured(session: Session, reuse: string | undefined, keys: number): Promise<ScalePoint> {
  const name = nameOf(keys);
  const start = (): Promise<Cluster> =>
    session.own(name, () =>
      startKindred({
        directory: join(reuse ?? session.directory, name),
        engine: session.engine,
        nodes: 1,
        readyMsMax: openMsMax,
      }),
    );
  let fillSeconds: number | undefined;
  if (reuse === undefined) {
    const filling = performance.now();
    await fill(await start(), { target: 'kindred', keys, valueBytes: plainLoad.valueBytes });
    fillSeconds = (performance.now() - filling) / 1000;
    notify(`${keys.toLocaleString('en')} keys written in ${fillSeconds.toFixed(0)} s`);
    await session.stop(name);
  }
  const opening = performance.now();
  const cluster = await start();
  const openSeconds = (performance.now() - opening) / 1000;
  const memory = (): Memory => cluster.processes[0]?.memory() ?? noMemory;
  const ownBytesOpened = memory().ownBytes;
  await session.warm(cluster);
  const perSecond: Record<string, number> = {};
  const p99Ms: Record<string, number> = {};
  let ownBytes = 0;
  let mappedBytes = 0;
  let failures = 0;
  for (const [load_, spec] of Object.entries(loads)) {
    const figures = await load(cluster, { ...spec, keys }, times);
    if (figures.failures > 0) {
      say(`${load_} on ${keys} keys: failures ${JSON.stringify(figures.failuresByCode)}`);
      failures += figures.failures;
    }
    perSecond[load_] = figures.perSecond;
    p99Ms[load_] = figures.p99Ms;
    const now = memory();
    ownBytes = Math.max(ownBytes, now.ownBytes);
    mappedBytes = Math.max(mappedBytes, now.mappedBytes);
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
