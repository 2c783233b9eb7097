/** The rows of `bench scale` that measure the caches. Only the nodes' own warmers and ordinary requests fill them. */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { root, runOrThrow } from '../../tools/command.ts';
import { previousCommit } from '../../tools/releases.ts';
import { cacheUsage, hitRate, untilWarm } from '../profiling/cache-usage.ts';
import { loadIntoPageCache } from '../profiling/page-cache.ts';
import { peak, untilIdle, withMemory } from '../profiling/server-usage.ts';
import { type Figures, medianFigures, uniformJob } from '../real-clients/load-program.ts';
import { whole } from '../report/format.ts';
import { atLeast, atMost } from '../report/results.ts';
import { alternating, noSlowerShare, pairedRatioOf, ratioOf } from '../report/rounds.ts';
import { notify, say } from '../session.ts';
import {
  bucket,
  budgetSetting,
  type Context,
  idleSecondsMax,
  open,
  type Subject,
  summary,
} from './scale-subject.ts';

const mib = 2 ** 20;
const restartSeconds = 60;
/** The twin must have served gets for longer than the restarted cluster, or its code would be less optimized. */
const steadySeconds = 90;
/** The record cache of this budget has room for 10,000,000 keys, so it is still growing when it reaches `grownMiB`. */
const growthBudgetMiB = 12 * 1024;
const grownMiB = 2 * 1024;
const growthPerSecond = 1_000;
const windowsPerGroup = 2;
/** The length of a pause between two groups of windows, as a share of `--seconds`. An idle node fills its cache many times faster. */
const growthPauseShare = 3 / 4;
/** Gets alone add less than this to a cache during a group of windows. The warmer has then run out of keys. */
const growthMiBPerGroupMin = 8;
/** This budget has a record cache for about 120,000 keys, and no digest table that could hide an eviction. */
const smallBudgetMiB = 256;
/** The hot set is read so slowly that an export through the cache would evict each key between two of its reads. */
const hotSet = { keysMax: 40_000, shareMax: 1 / 25, perSecond: 1_000, warmUpJobsMax: 15 } as const;
const compactionSecondsMax = 1_800;
const exportMsMax = 3_600_000;

export function largeBudget(context: Context): Promise<void> {
  return compareWithin(context, 1024, ['gets']);
}

export function smallBudget(context: Context): Promise<void> {
  return compareWithin(context, smallBudgetMiB, ['gets', 'puts']);
}

/** Compares this checkout with an earlier commit that has the same budget. */
async function compareWithin(
  context: Context,
  budgetMiB: number,
  kinds: readonly ('gets' | 'puts')[],
): Promise<void> {
  const { session, card, largest: keys, rounds, seconds } = context;
  const { commit = previousCommit.slice(0, 8) } = context;
  const settings = [budgetSetting(budgetMiB)];
  const earlier = await open(context, keys, { settings, commit });
  const own = await open(context, keys, { settings });
  const [, whileWarming] = await withMemory(own.cluster, untilWarm(own.name, own.cluster));
  await untilWarm(earlier.name, earlier.cluster);
  const what = `${own.name}, ${whole(budgetMiB)} MiB`;
  const measure = async (kind: 'gets' | 'puts'): Promise<Figures[]> => {
    const [putPercent, length] = kind === 'gets' ? [0, seconds / 4] : [100, seconds];
    for (const { program } of [own, earlier])
      await program.warmUp(session.directory, { bucket, keys, putPercent, seconds: seconds / 2 });
    const [ours = [], theirs = []] = await alternating(
      [own, earlier],
      rounds,
      async ({ name, program, job }) => {
        const figures = await program.run(job(putPercent, length), idleSecondsMax);
        notify(`          ${kind}, ${name}: ${summary(figures)}`);
        return figures;
      },
    );
    const { value, detail } = pairedRatioOf('perSecond', ours, theirs);
    card.add(atLeast(`${kind} on ${what}: rate / ${commit}`, value, noSlowerShare, detail));
    card.expectNoErrors(kind, [...ours, ...theirs]);
    return theirs;
  };
  const theirs: Figures[] = [];
  const measureAll = async (): Promise<void> => {
    for (const kind of kinds) theirs.push(...(await measure(kind)));
  };
  const samples = [...whileWarming, ...(await withMemory(own.cluster, measureAll()))[1]].flat();
  const { nodeMiB, residentMiB } = medianFigures(theirs);
  const detail = `${whole(peak(samples, 'residentMiB'))} with mapped files; ${commit}: ${whole(nodeMiB)} and ${whole(residentMiB)}`;
  card.add(atMost(`${what}: peak MiB of a node`, peak(samples, 'anonymousMiB'), budgetMiB, detail));
}

/** The machine's speed drifts too much to compare two times, so the restarted cluster alternates with a steady twin. */
export async function restart(context: Context): Promise<void> {
  const { session, card, largest: keys, rounds, seconds } = context;
  // The first start may have to fill the store.
  await session.stop((await open(context, keys)).name);
  const steady = await open(context, keys, { isTwin: true });
  await untilWarm(steady.name, steady.cluster);
  const warmUp = await steady.program.run(steady.job(0, steadySeconds), 0);

  const restarted = await open(context, keys);
  const elapsed = (): number => (performance.now() - restarted.startedMs) / 1000;
  const run = async ({ name, program, job }: Subject, length: number): Promise<Figures> => {
    const figures = await program.run(job(0, length), 0);
    notify(`          ${whole(elapsed())} s after the restart, ${name}: ${summary(figures)}`);
    return figures;
  };
  // The pairs are short, and centered on the time that the target names.
  const length = seconds / 16;
  const leftSeconds = (): number => restartSeconds - rounds * length - elapsed();
  const early: Figures[] = [];
  while (leftSeconds() > length) early.push(await run(restarted, Math.min(seconds / 4, leftSeconds())));
  const cached =
    (await cacheUsage(restarted.cluster)).recordBytes / (await cacheUsage(steady.cluster)).recordBytes;
  const from = elapsed();
  const [own = [], other = []] = await alternating([restarted, steady], rounds, (side) => run(side, length));
  const { value, detail } = pairedRatioOf('perSecond', own, other);
  card.add(
    atLeast(
      `gets on ${restarted.name}: rate ${restartSeconds} s after a restart / steady`,
      value,
      0.9,
      `${detail}; ${whole(from)} to ${whole(elapsed())} s`,
    ),
    // A warmer that is still running would slow down the twin, which would flatter the ratio.
    atLeast('cache size / steady, which shows that the warmer had finished', cached, 0.95),
  );
  card.expectNoErrors('restart', [warmUp, ...early, ...own, ...other]);
}

interface GrowthWindow extends Figures {
  readonly cacheMiB: number;
  readonly slowestMs: number;
}

/** The same cluster is measured while its cache grows and then when it is steady, because two such clusters may not fit in memory. */
export async function growth(context: Context): Promise<void> {
  const { session, card, largest, rounds } = context;
  // The bulk load leaves compactions behind, which would compete with the first gets.
  const loaded = await open(context, largest, { settings: [budgetSetting(smallBudgetMiB)], isCold: true });
  if (!(await untilIdle(loaded.cluster, compactionSecondsMax)))
    throw new Error(`the nodes are still compacting after ${compactionSecondsMax} seconds`);
  await session.stop(loaded.name);
  const subject = await open(context, largest, { settings: [budgetSetting(growthBudgetMiB)], isCold: true });
  const growing = await growthWindows(context, subject, context.seconds * growthPauseShare, (windows) => {
    const [before = 0, now = 0] = [windows.at(-1 - windowsPerGroup)?.cacheMiB, windows.at(-1)?.cacheMiB];
    return now >= grownMiB || now - before < growthMiBPerGroupMin;
  });
  await untilWarm(subject.name, subject.cluster);
  const steady = await growthWindows(
    context,
    subject,
    0,
    (windows) => windows.length >= rounds * windowsPerGroup,
  );
  const overall = ratioOf('p99Ms', [{ p99Ms: overallP99Ms(growing) }], [{ p99Ms: overallP99Ms(steady) }]);
  const typical = ratioOf('p99Ms', growing, steady);
  card.add(
    atMost('p99 of all gets while the cache grows / steady', overall.value, 2, overall.detail),
    atMost('p99 of the median window while the cache grows / steady', typical.value, 2, typical.detail),
    atLeast(
      "MiB that a node's cache grew to",
      growing.at(-1)?.cacheMiB ?? Number.NaN,
      grownMiB,
      `${growing.length} windows`,
    ),
  );
  for (const [phase, windows] of Object.entries({ growing, steady })) {
    const worst = (figure: 'p99Ms' | 'slowestMs'): string =>
      windows
        .toSorted((a, b) => b[figure] - a[figure])
        .slice(0, 3)
        .map((window) => `${window[figure].toFixed(1)} ms at ${whole(window.cacheMiB)} MiB`)
        .join(', ');
    const { clientMicros, nodeMiB } = medianFigures(windows);
    say(`        ${phase}: the worst windows have a p99 of ${worst('p99Ms')}`);
    say(`        ${phase}: their slowest gets took ${worst('slowestMs')}`);
    // The client does the same work in both phases, so its CPU time shows whether the machine's speed changed.
    say(`        ${phase}: ${whole(clientMicros)} µs of client CPU per call, ${whole(nodeMiB)} MiB per node`);
  }
  card.expectNoErrors('growth', [...growing, ...steady]);
}

/** Sends gets at a fixed rate until `isDone`. Before each group of windows, it pauses and reads the store into the page cache. */
async function growthWindows(
  context: Context,
  { cluster, program, job }: Subject,
  pauseSeconds: number,
  isDone: (windows: readonly GrowthWindow[]) => boolean,
): Promise<GrowthWindow[]> {
  const seconds = context.seconds / 4;
  const fixedRate = {
    callers: 0,
    perSecond: growthPerSecond,
    quantiles: Math.ceil(growthPerSecond * seconds),
  };
  const windows: GrowthWindow[] = [];
  const measure = async (): Promise<void> => {
    const figures = await program.run({ ...job(0, seconds), ...fixedRate }, 0);
    const cacheMiB = (await cacheUsage(cluster)).recordBytes / context.nodes / mib;
    const slowestMs = figures.quantilesMs?.at(-1) ?? Number.NaN;
    notify(
      `          cache of ${whole(cacheMiB)} MiB: ${summary(figures)}, slowest ${slowestMs.toFixed(1)} ms`,
    );
    windows.push({ ...figures, cacheMiB, slowestMs });
  };
  do {
    const reading = (cluster.nodes ?? []).map(({ data }) => loadIntoPageCache(data));
    await Promise.all([...reading, sleep(1000 * pauseSeconds)]);
    for (let window = 0; window < windowsPerGroup; window++) await measure();
  } while (!isDone(windows));
  return windows;
}

function overallP99Ms(windows: readonly Figures[]): number {
  const latenciesMs = windows.flatMap(({ quantilesMs = [] }) => quantilesMs).sort((a, b) => a - b);
  return latenciesMs[Math.floor(latenciesMs.length * 0.99)] ?? Number.NaN;
}

export async function exportHits(context: Context): Promise<void> {
  const { session, card, largest, nodes } = context;
  const { name, cluster, program } = await open(context, largest, {
    settings: [budgetSetting(smallBudgetMiB)],
    isCold: true,
  });
  await untilWarm(name, cluster);
  const keys = Math.min(hotSet.keysMax, Math.floor(largest * hotSet.shareMax));
  const runs: Figures[] = [];
  const readHotSet = async (
    when: string,
    pace: { callers?: number; perSecond?: number },
  ): Promise<number> => {
    const before = await cacheUsage(cluster);
    const job = uniformJob(session.directory, { bucket, keys, seconds: context.seconds / 4, putPercent: 0 });
    runs.push(await program.run({ ...job, ...pace }, 0));
    const rate = hitRate(before, await cacheUsage(cluster));
    notify(`          ${when} the export: ${(100 * rate).toFixed(1)}% hits`);
    return rate;
  };
  for (let jobs = 0; jobs < hotSet.warmUpJobsMax; jobs++) if ((await readHotSet('before', {})) >= 0.99) break;

  const output = join(session.directory, 'export');
  const command = [
    join(root, 'bin/kindred.js'),
    'export',
    bucket,
    '--endpoint',
    cluster.endpoints.join(','),
    '--output',
    output,
  ];
  const [before, startMs] = [await cacheUsage(cluster), performance.now()];
  const rates: number[] = [];
  await repeatDuring(runOrThrow(process.execPath, command, { timeoutMs: exportMsMax }), async () => {
    rates.push(await readHotSet('during', { callers: 0, perSecond: hotSet.perSecond }));
  });
  const after = await cacheUsage(cluster);
  const detail = `${whole(keys)} hot keys, a cache of ${whole(after.recordBytes / nodes / mib)} MiB, ${whole((performance.now() - startMs) / 1000)} s`;
  card.add(
    atLeast(`export of ${name}: % of hits in the hot set`, 100 * hitRate(before, after), 90, detail),
    atLeast(`export of ${name}: % of hits in the worst window`, 100 * Math.min(...rates), 90),
  );
  card.expectNoErrors('export', runs);
}

/** Runs `step` at least once, and repeats it until `work` has ended. Rejects if either one fails. */
async function repeatDuring(work: Promise<unknown>, step: () => Promise<void>): Promise<void> {
  let hasEnded = false;
  const end = (): void => {
    hasEnded = true;
  };
  work.then(end, end);
  do await step();
  while (!hasEnded);
  await work;
}
