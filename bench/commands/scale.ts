/** `bench scale` measures what a node can hold. Keys are chosen uniformly, which is the worst case for every cache. */

import { join } from 'node:path';
import type { RealNode } from '../../test/support/clusters/real-cluster.ts';
import { diskBytes } from '../../test/support/disk-bytes.ts';
import { createInjector } from '../faults/injector.ts';
import { keyName } from '../load/request-template.ts';
import { untilWarm } from '../profiling/cache-usage.ts';
import { loadIntoPageCache } from '../profiling/page-cache.ts';
import { peak, untilIdle, withMemory } from '../profiling/server-usage.ts';
import { installOrThrow } from '../real-clients/install.ts';
import { type Figures, LoadProgram, medianFigures, uniformJob } from '../real-clients/load-program.ts';
import type { Chart } from '../report/chart.ts';
import { whole } from '../report/format.ts';
import { atLeast, atMost } from '../report/results.ts';
import { alternating, noSlowerShare, pairedRatioOf, ratioOf } from '../report/rounds.ts';
import { Scorecard } from '../report/scorecard.ts';
import { notify, type Session, say } from '../session.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { fill } from './load.ts';
import { exportHits, growth, largeBudget, restart, smallBudget } from './scale-caches.ts';
import {
  bucket,
  budgetSetting,
  type Context,
  idleSecondsMax,
  open,
  type Subject,
  summary,
} from './scale-subject.ts';

export const scaleRowNames = [
  'fill',
  'rates',
  'cold-reads',
  'budget',
  'disk',
  '1-gib',
  '256-mib',
  'restart',
  'growth',
  'export',
] as const;

export interface ScaleOptions extends Pick<Context, 'nodes' | 'rounds' | 'seconds' | 'commit'> {
  readonly rows: readonly (typeof scaleRowNames)[number][];
  /** The numbers of keys, in ascending order. */
  readonly sizes: readonly number[];
  readonly overwrittenKeys: number;
}

type RowContext = Context & ScaleOptions;

const budgetMiB = 512;
const diskReadMs = 2;
const cachedKeys = 100;
/** With the default cache, the random gets of `cold-reads` would never reach the disk. */
const coldCacheBytes = 64 * 2 ** 20;

export async function runScale(session: Session, options: ScaleOptions): Promise<number> {
  const rows = {
    fill: fillOnly,
    rates,
    'cold-reads': coldReads,
    budget,
    disk,
    '1-gib': largeBudget,
    '256-mib': smallBudget,
    restart,
    growth,
    export: exportHits,
  };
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

async function fillOnly(context: RowContext): Promise<void> {
  // Without a cache, there is no need to wait until it is full.
  await openAll(context, ['storage.record_cache_bytes=0']);
}

/** Returns a warm cluster for each size, followed by the one that runs `commit`. */
async function openAll(context: RowContext, settings: readonly string[] = []): Promise<Subject[]> {
  const { sizes, largest, commit } = context;
  const subjects: Subject[] = [];
  for (const keys of sizes) subjects.push(await open(context, keys, { settings }));
  if (commit !== undefined) subjects.push(await open(context, largest, { settings, commit }));
  for (const { name, cluster } of subjects) await untilWarm(name, cluster);
  return subjects;
}

async function rates(context: RowContext): Promise<void> {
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
      const figures = await program.run(job(putPercent, length), idleSecondsMax);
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
    if (earlier !== undefined) {
      const { value, detail } = pairedRatioOf('perSecond', many, earlier);
      card.add(atLeast(`${what}: rate / ${commit}`, value, noSlowerShare, detail));
    }
    card.expectNoErrors(kind, all.flat());
  }
  card.chart = rateChart(context, medians.toReversed());
}

function rateChart({ sizes, nodes, largest }: RowContext, getsAndPuts: readonly Figures[][]): Chart {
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
  const subject = await open(context, largest, {
    commandPrefix: () => injector.commandPrefix,
    isCold: true,
    settings: [`storage.record_cache_bytes=${coldCacheBytes}`],
  });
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
  await untilWarm(subject.name, subject.cluster);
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
    settings: [budgetSetting(budgetMiB)],
    isCold: true,
  });
  const runs: Figures[] = [];
  const run = async (kind: string, putPercent: number): Promise<void> => {
    const figures = await program.run(job(putPercent, seconds), 0);
    card.add(atLeast(`${name}: ${kind} per second`, figures.perSecond, 1, summary(figures)));
    runs.push(figures);
  };
  const node = cluster.nodes?.[0] as RealNode;
  await run('cold gets', 0);
  await run('cold puts', 100);
  await untilWarm(name, cluster);
  await loadIntoPageCache(node.data);
  await run('steady gets', 0);
  await run('steady puts', 100);
  // The kill follows the puts at once, so the node has a log to replay and Merkle trees to rebuild.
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
async function disk({ session, card, overwrittenKeys: keys }: RowContext): Promise<void> {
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
  await untilIdle(cluster, idleSecondsMax);
  card.add(
    atMost(
      'disk usage after five overwrites / live data',
      diskBytes(directory) / liveBytes,
      2,
      `${whole(liveBytes / 2 ** 20)} MiB of live data`,
    ),
  );
}
