/** `bench scale` compares startup time, memory and throughput with many and with few keys, using 100-byte values. */

import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { peak, untilIdle, withMemory } from '../profiling/server-usage.ts';
import { install } from '../real-clients/install.ts';
import { LoadProgram, uniformJob } from '../real-clients/load-program.ts';
import { whole } from '../report/format.ts';
import { median } from '../report/median.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import type { Memory } from '../targets/server-process.ts';
import { fill, type LoadSpec, load, plainLoad } from './load.ts';

export interface ScaleOptions {
  readonly keys: number;
  readonly fewKeys: number;
  readonly nodes: number;
  readonly rounds: number;
  readonly seconds: number;
  /** The data directory of an earlier run with `--keep`, to use instead of writing the data again. */
  readonly reuse: string | undefined;
  /** Runs only the loads that use the Go client. */
  readonly goOnly: boolean;
}

/** The results for one key count. */
export interface ScalePoint {
  readonly keys: number;
  /** `undefined` if the data came from an earlier run. */
  readonly fillSeconds: number | undefined;
  /** The time from process start until the node responds, or `undefined` for the memory engine, which has nothing to open. */
  readonly openSeconds: number | undefined;
  /** The largest node's anonymous memory after startup (see `server-process.ts`). This and the next two fields are 0 without /proc. */
  readonly ownBytesOpened: number;
  /** The peak during the loads. */
  readonly ownBytes: number;
  /** The maximum after any of the loads. */
  readonly mappedBytes: number;
  readonly perSecond: Readonly<Record<string, number>>;
  readonly p99Ms: Readonly<Record<string, number>>;
  readonly failures: number;
}

/** A filled and running cluster, with the rounds that it has run so far. */
interface Subject extends Pick<ScalePoint, 'keys' | 'fillSeconds' | 'openSeconds' | 'ownBytesOpened'> {
  readonly cluster: Cluster;
  readonly go: LoadProgram | undefined;
  readonly rounds: Round[];
}

interface Outcome {
  readonly perSecond: number;
  readonly p99Ms: number;
  readonly failures: number;
  readonly failureText: string;
}

interface Round extends Outcome, Pick<ScalePoint, 'ownBytes' | 'mappedBytes'> {
  readonly name: string;
}

const goWarmUpSecondsMax = 20;
/** The clusters share the cores, so the compactions of one must end before the other is measured. */
const idleSecondsMax = { afterFill: 60, afterRound: 10 } as const;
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

const goPutPercents: Readonly<Record<string, number>> = { 'Go get x64': 0, 'Go put x64': 100 };

/** Returns exit code 1 if an operation failed. */
export async function runScale(session: Session, options: ScaleOptions): Promise<number> {
  const { keys, fewKeys, nodes, reuse, goOnly } = options;
  if (keys === fewKeys) throw new Error('--keys and --few-keys must differ');
  for (const each of [fewKeys, keys]) {
    if (reuse === undefined || existsSync(join(reuse, nameOf(each, nodes)))) continue;
    throw new Error(
      `${reuse} has no data for ${each} keys on ${nodesText(nodes)}; run \`scale --keep\` to create the data and print its location`,
    );
  }
  const installation = await install('go');
  if (installation.kind === 'no-toolchain') {
    if (goOnly) throw new Error(`${installation.advice}, or omit --go-only`);
    say(`skipping the Go client; ${installation.advice} to measure it`);
  }
  const command = installation.kind === 'installed' ? installation.command : undefined;
  const few = await opened(session, options, fewKeys);
  const many = await opened(session, options, keys);
  using fewGo = command && new LoadProgram(command, 'kindred', few.cluster);
  using manyGo = command && new LoadProgram(command, 'kindred', many.cluster);
  const names = Object.keys({ ...(!goOnly && loads), ...(command && goPutPercents) });
  const subjects: Subject[] = [
    { ...few, go: fewGo, rounds: [] },
    { ...many, go: manyGo, rounds: [] },
  ];
  await measure(session, options, subjects, names);
  const points = subjects.map((subject) => pointOf(subject, names));
  say(`\n${nodesText(nodes)}, values of 100 bytes, uniform\n`);
  say(columnTable(scaleHead(points), scaleRows(points)));
  say('');
  say(
    columnTable(
      ['keys', '', ...names.map((name) => `${name} p99 ms`)],
      points.map((point) => [
        whole(point.keys),
        '',
        ...Object.values(point.p99Ms).map((ms) => ms.toFixed(2)),
      ]),
    ),
  );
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
    point.openSeconds?.toFixed(1) ?? '',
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

async function opened(
  session: Session,
  options: ScaleOptions,
  keys: number,
): Promise<Omit<Subject, 'go' | 'rounds'>> {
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
  const openSeconds = session.engine === 'memory' ? undefined : (performance.now() - opening) / 1000;
  return { keys, cluster, fillSeconds, openSeconds, ownBytesOpened: largest(cluster, 'ownBytes') };
}

function largest(cluster: Cluster, figure: keyof Memory): number {
  return Math.max(...cluster.processes.map((server) => server.memory()?.[figure] ?? 0));
}

/** The clusters take turns in every round, because the machine's speed drifts. */
async function measure(
  session: Session,
  options: ScaleOptions,
  subjects: readonly Subject[],
  names: readonly string[],
): Promise<void> {
  const waitFor = async ({ cluster, keys }: Subject, secondsMax: number): Promise<void> => {
    if (!(await untilIdle(cluster, secondsMax)))
      say(
        `the cluster with ${whole(keys)} keys is still busy after ${secondsMax} s, which may slow down the other one`,
      );
  };
  // With only the Go loads, this is the whole warm-up.
  const seconds = options.goOnly ? Math.min(goWarmUpSecondsMax, 5 * options.seconds) : options.seconds / 2;
  for (const { cluster, go, keys } of subjects.toReversed()) {
    if (!options.goOnly) await session.warm(cluster);
    await go?.warmUp(session.directory, { bucket: 'default', keys, seconds });
  }
  for (const subject of subjects) await waitFor(subject, idleSecondsMax.afterFill);
  for (const name of names) {
    for (let round = 0; round < options.rounds; round++) {
      for (const subject of round % 2 === 0 ? subjects : subjects.toReversed()) {
        const { cluster, keys, rounds } = subject;
        const [outcome, samples] = await withMemory(cluster, runLoad(session, options, subject, name));
        const ownBytes = (peak(samples.flat(), 'anonymousMiB') || 0) * 2 ** 20;
        rounds.push({ ...outcome, name, ownBytes, mappedBytes: largest(cluster, 'mappedBytes') });
        notify(`${whole(keys)} keys, ${name}: ${whole(outcome.perSecond)}/s`);
        if (outcome.failures > 0) say(`${name} on ${keys} keys: failures ${outcome.failureText}`);
        await waitFor(subject, idleSecondsMax.afterRound);
      }
    }
  }
}

async function runLoad(
  session: Session,
  { nodes, seconds }: ScaleOptions,
  { cluster, go, keys }: Subject,
  name: string,
): Promise<Outcome> {
  const spec = loads[name];
  if (spec === undefined) {
    const putPercent = goPutPercents[name] as number;
    const job = uniformJob(session.directory, { bucket: 'default', keys, seconds, putPercent });
    const { perSecond, p99Ms, failures, firstError } = await (go as LoadProgram).run(job, 0);
    return { perSecond, p99Ms, failures, failureText: `${failures}; the first: ${firstError}` };
  }
  // Every node gets the same number of connections.
  const connections = Math.ceil(spec.connections / nodes) * nodes;
  // With the same seed, a load would find the keys of the previous load in the cache.
  const seed = 1 + Math.floor(Math.random() * 2 ** 31);
  const windowMs = seconds * 1000;
  const times = { warmUpMs: Math.min(warmUpMsMax, windowMs), windowMs };
  const { perSecond, p99Ms, failures, failuresByCode } = await load(
    cluster,
    { ...spec, keys, connections, seed },
    times,
  );
  return { perSecond, p99Ms, failures, failureText: JSON.stringify(failuresByCode) };
}

function pointOf(subject: Subject, names: readonly string[]): ScalePoint {
  const { keys, fillSeconds, openSeconds, ownBytesOpened, rounds } = subject;
  const medians = (figure: 'perSecond' | 'p99Ms'): Record<string, number> =>
    Object.fromEntries(
      names.map((name) => [
        name,
        median(rounds.filter((each) => each.name === name).map((each) => each[figure])),
      ]),
    );
  return {
    keys,
    fillSeconds,
    openSeconds,
    ownBytesOpened,
    ownBytes: Math.max(...rounds.map(({ ownBytes }) => ownBytes)),
    mappedBytes: Math.max(...rounds.map(({ mappedBytes }) => mappedBytes)),
    perSecond: medians('perSecond'),
    p99Ms: medians('p99Ms'),
    failures: rounds.reduce((sum, { failures }) => sum + failures, 0),
  };
}
