/** `bench scale` measures what a node can hold. Keys are chosen uniformly, which is the worst case for every cache. */

import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import type { RealNode } from '../../test/support/clusters/real-cluster.ts';
import { checkoutOfRelease } from '../../tools/releases.ts';
import { createInjector } from '../faults/injector.ts';
import { keyName } from '../load/request-template.ts';
import { loadIntoPageCache } from '../profiling/page-cache.ts';
import { peak, untilIdle, withMemory } from '../profiling/server-usage.ts';
import { installOrThrow } from '../real-clients/install.ts';
import {
  type Figures,
  type Job,
  LoadProgram,
  medianFigures,
  uniformJob,
} from '../real-clients/load-program.ts';
import type { Chart } from '../report/chart.ts';
import { whole } from '../report/format.ts';
import { atLeast, atMost } from '../report/results.ts';
import { alternating, ratioOf } from '../report/rounds.ts';
import { Scorecard } from '../report/scorecard.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { type FilledOptions, startFilledKindred } from '../targets/filled-clusters.ts';
import { hashOf } from './earlier.ts';
import { fill } from './load.ts';

export const scaleRowNames = ['fill', 'rates', 'cold-reads', 'budget', 'disk'] as const;

export interface ScaleOptions {
  readonly rows: readonly (typeof scaleRowNames)[number][];
  /** The numbers of keys, in ascending order. */
  readonly sizes: readonly number[];
  readonly overwrittenKeys: number;
  readonly nodes: number;
  readonly rounds: number;
  /** The length of a window of puts, which must include flushes. Windows of gets are a quarter as long. */
  readonly seconds: number;
  /** A commit for `rates` to compare with at the largest size. */
  readonly commit?: string;
}

interface Context extends ScaleOptions {
  readonly session: Session;
  readonly card: Scorecard;
  readonly largest: number;
  /** Stops the row's load programs. */
  readonly stack: DisposableStack;
}

interface Subject {
  readonly name: string;
  readonly keys: number;
  readonly cluster: Cluster;
  readonly program: LoadProgram;
  job(putPercent: number, seconds: number): Job;
}

const bucket = 'default';
/** The clusters share the cores, so the compactions of one must end before another is measured. */
const idleSecondsMax = { afterStart: 120, afterRound: 10 } as const;
const budgetMiB = 512;
const diskReadMs = 2;
const cachedKeys = 100;

export async function runScale(session: Session, options: ScaleOptions): Promise<number> {
  const rows = { fill: fillOnly, rates, 'cold-reads': coldReads, budget, disk };
  const card = new Scorecard();
  for (const row of options.rows) {
    using stack = new DisposableStack();
    await card.measure(row, () =>
      rows[row]({ ...options, session, card, stack, largest: Math.max(...options.sizes) }),
    );
    await session.stopAll();
  }
  return await card.conclude(session, 'scale', options);
}

async function fillOnly(context: Context): Promise<void> {
  await openAll(context);
}

/** Returns an idle cluster for each size, followed by the one that runs `commit`. */
async function openAll(context: Context): Promise<Subject[]> {
  const { sizes, largest, commit } = context;
  const subjects: Subject[] = [];
  for (const keys of sizes) subjects.push(await open(context, keys));
  if (commit !== undefined)
    subjects.push(await open(context, largest, { checkout: await checkoutOfRelease(await hashOf(commit)) }));
  for (const subject of subjects) await untilQuiet(subject);
  return subjects;
}

async function rates(context: Context): Promise<void> {
  const { card, sizes, largest, rounds, seconds, commit } = context;
  const subjects = await openAll(context);
  for (const { program, keys } of subjects)
    await program.warmUp(context.session.directory, { bucket, keys, seconds: seconds / 4 });
  const medians: Figures[][] = [];
  for (const [kind, putPercent, length, shareMin] of [
    ['puts', 100, seconds, 0.75],
    ['gets', 0, seconds / 4, 0.7],
  ] as const) {
    const all = await alternating(subjects, rounds, async ({ name, program, job }) => {
      const figures = await program.run(job(putPercent, length), idleSecondsMax.afterRound);
      notify(`          ${kind}, ${name}: ${summary(figures)}`);
      return figures;
    });
    medians.push(all.map(medianFigures));
    for (const [at, each] of all.entries())
      say(`        median of ${kind}, ${subjects[at]?.name}: ${summary(medianFigures(each))}`);
    const [many, earlier] = all.slice(sizes.length - 1);
    const what = `${kind} on ${whole(largest)} keys`;
    const kept = ratioOf('perSecond', many, all[0]);
    if (sizes.length > 1)
      card.add(atLeast(`${what}: rate / ${subjects[0]?.name}`, kept.value, shareMin, kept.detail));
    if (earlier !== undefined && kind === 'puts') {
      const [rate, p99] = [ratioOf('perSecond', many, earlier), ratioOf('p99Ms', many, earlier)];
      card.add(
        atLeast(`${what}: rate / ${commit}`, rate.value, 1.5, rate.detail),
        atMost(`${what}: p99 / ${commit}`, p99.value, 0.5, p99.detail),
      );
    }
    card.expectNoErrors(kind, all.flat());
  }
  card.chart = rateChart(context, medians.toReversed());
}

function rateChart({ sizes, nodes, largest }: Context, getsAndPuts: readonly Figures[][]): Chart {
  const lines = getsAndPuts.map((all) =>
    sizes.map((keys, at) => [Math.log10(keys), all[at]?.perSecond ?? 0] as const),
  );
  return {
    title: `Request rate of ${nodes === 1 ? 'one node' : `${nodes} nodes`} as the data grows`,
    subtitle:
      '64 callers share a Go client, and choose keys uniformly. Values have 100 bytes, and every put is synced to disk.',
    series: ['Gets', 'Puts'],
    xTitle: 'Stored keys (logarithmic scale)',
    xTicks: [
      [Math.log10(Math.min(...sizes)) - 0.15, ''],
      ...sizes.map((keys) => [Math.log10(keys), whole(keys)] as const),
      [Math.log10(largest) + 0.15, ''],
    ],
    rows: [{ yTitle: 'Calls per second', panels: [{ title: '', lines }] }],
  };
}

/** Both sides of the comparison run the same two loads at fixed rates, so only the speed of the disk differs. */
async function coldReads(context: Context): Promise<void> {
  const { session, card, stack, largest, rounds } = context;
  const seconds = context.seconds / 4;
  const injector = await createInjector(session.directory, 'read');
  // The two loads run together, so neither may spend CPU time on loading the page cache.
  const subject = await open(context, largest, { commandPrefix: () => injector.commandPrefix, isCold: true });
  const second = stack.use(new LoadProgram(await installOrThrow('go'), 'kindred', subject.cluster));
  const cachedJob = {
    ...uniformJob(session.directory, { bucket, keys: cachedKeys, seconds, putPercent: 0 }),
    callers: 0,
  };
  const measure = async (delayMs: number) => {
    for (const { data } of subject.cluster.nodes ?? []) await loadIntoPageCache(data);
    injector.set({ delayMs });
    const [cold, cached] = await Promise.all([
      subject.program.run({ ...subject.job(0, seconds), callers: 0, perSecond: 400 }, 0),
      second.run({ ...cachedJob, perSecond: 1_000 }, 0),
    ]);
    injector.set({});
    notify(`          cached gets, ${delayMs} ms for each disk read: ${summary(cached)}`);
    return { ...cached, cold };
  };
  await untilQuiet(subject);
  await second.run({ ...cachedJob, callers: 4 }, 0);
  await alternating([diskReadMs, 0], 2, measure);
  const [fast = [], slow = []] = await alternating([0, diskReadMs], rounds, measure);
  const { value, detail } = ratioOf('p99Ms', slow, fast);
  const cold = medianFigures(slow.map((round) => round.cold));
  card.add(
    atMost('cached gets: p99 with a slow disk / with a fast disk', value, 2, detail),
    atLeast('uncached gets: median ms, which shows that they waited', cold.p50Ms, diskReadMs, summary(cold)),
  );
  card.expectNoErrors(
    'cold reads',
    [...fast, ...slow].flatMap((round) => [round, round.cold]),
  );
}

async function budget(context: Context): Promise<void> {
  const { card, largest, seconds } = context;
  const { name, cluster, program, job } = await open(context, largest, {
    settings: [`memory.budget_bytes=${budgetMiB * 2 ** 20}`],
    isCold: true,
  });
  const runs: Figures[] = [];
  const run = async (kind: string, putPercent: number): Promise<void> => {
    const figures = await program.run(job(putPercent, seconds), 0);
    say(`        ${kind}, ${name}: ${summary(figures)}`);
    runs.push(figures);
  };
  await run('gets', 0);
  await run('puts', 100);
  // The kill follows the puts at once, so the node has a log to replay and Merkle trees to rebuild.
  const node = cluster.nodes?.[0] as RealNode;
  const killedMs = performance.now();
  await node.kill('SIGKILL');
  node.start();
  const [, samples] = await withMemory(cluster, node.ready(600_000));
  card.add(atMost(`${name}: seconds until ready after kill -9`, (performance.now() - killedMs) / 1000, 15));
  await run('gets and puts after the restart', 50);
  const peakMiB = Math.max(peak(samples.flat(), 'anonymousMiB'), medianFigures(runs).nodeMiB);
  card.add(
    atMost(
      `${name}: peak MiB of a node`,
      peakMiB,
      budgetMiB,
      `${whole(diskBytes(node.data) / 2 ** 20)} MiB on disk`,
    ),
  );
  card.expectNoErrors(name, runs);
}

/** Live data counts only the bytes of keys and values. Larger values fill several levels of tables with fewer puts. */
async function disk({ session, card, overwrittenKeys: keys }: Context): Promise<void> {
  const valueBytes = 1_000;
  const directory = join(session.directory, 'disk');
  const cluster = await session.own('disk', () =>
    startKindred({ directory, engine: session.engine, nodes: 1 }),
  );
  const liveBytes = keys * (keyName(valueBytes, 0).length + valueBytes);
  for (let overwrites = 0; overwrites <= 5; overwrites++) {
    await fill(cluster, { target: 'kindred', keys, valueBytes });
    notify(
      `        pass ${overwrites + 1} of 6: ${(diskBytes(directory) / liveBytes).toFixed(2)} times the live data`,
    );
  }
  await untilIdle(cluster, idleSecondsMax.afterRound);
  card.add(
    atMost(
      'disk usage after five overwrites / live data',
      diskBytes(directory) / liveBytes,
      2,
      `${whole(liveBytes / 2 ** 20)} MiB of live data`,
    ),
  );
}

async function open(
  { session, nodes, stack, commit }: Context,
  keys: number,
  options: Partial<FilledOptions> = {},
): Promise<Subject> {
  const name = `${whole(keys)} keys${options.checkout === undefined ? '' : ` on ${commit}`}`;
  const command = await installOrThrow('go');
  const cluster = await session.own(name, () =>
    startFilledKindred(session, { nodes, keys, filled: [bucket], ...options }),
  );
  return {
    name,
    keys,
    cluster,
    program: stack.use(new LoadProgram(command, 'kindred', cluster)),
    job: (putPercent, seconds) => uniformJob(session.directory, { bucket, keys, seconds, putPercent }),
  };
}

async function untilQuiet({ name, cluster }: Subject): Promise<void> {
  if (!(await untilIdle(cluster, idleSecondsMax.afterStart)))
    say(
      `the cluster with ${name} is still busy after ${idleSecondsMax.afterStart} s, which may distort the results`,
    );
}

function summary({ perSecond, p99Ms, serverMicros, nodeMiB }: Figures): string {
  return `${whole(perSecond)}/s, p99 ${p99Ms.toFixed(2)} ms, ${whole(serverMicros)} µs of CPU per call, ${whole(nodeMiB)} MiB`;
}

function diskBytes(directory: string): number {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .map((path) => statSync(join(directory, path), { throwIfNoEntry: false })?.blocks ?? 0)
    .reduce((sum, blocks) => sum + 512 * blocks, 0);
}
