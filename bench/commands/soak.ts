/** `bench soak` checks that three nodes stay within a memory budget under a long mixed load, and measures what the budget costs. */

import { join } from 'node:path';
import { planMemory } from '../../src/config/memory-budget.ts';
import { allocatorEnvironment } from '../../test/support/clusters/allocator-environment.ts';
import { type MemorySample, peak, untilIdle, withMemory } from '../profiling/server-usage.ts';
import { install, type Language } from '../real-clients/install.ts';
import {
  type Figures,
  LoadProgram,
  medianFigures,
  storedValueBytes,
  uniformJob,
} from '../real-clients/load-program.ts';
import { percent, whole } from '../report/format.ts';
import { median } from '../report/median.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { fill } from './load.ts';

export interface SoakOptions {
  readonly budgetMiB: number;
  readonly minutes: number;
  readonly keys: number;
  readonly client: Language;
}

const sliceSecondsMax = 10;
/** The nodes with the default budget run one slice of half the length after this many slices of the limited nodes. */
const slicesPerBaseline = 9;
const idleSecondsMax = 3;
const rateShareMin = 0.7;
/** Memory is flat if its trend over the last two thirds of the run adds at most this share of the budget. */
const growthShareMax = 0.05;

/** Returns exit code 1 if a call failed or a target was missed. */
export async function runSoak(session: Session, options: SoakOptions): Promise<number> {
  const { budgetMiB, minutes, keys, client } = options;
  if (process.platform !== 'linux') throw new Error('soak reads memory from /proc, so it needs Linux');
  const installation = await install(client);
  if (installation.kind === 'no-toolchain')
    throw new Error(`${installation.advice}, or choose another client with --client`);
  const start = (name: string, settings: readonly string[]): Promise<Cluster> =>
    session.own(name, () =>
      startKindred({
        directory: join(session.directory, name),
        engine: session.engine,
        settings,
        environment: allocatorEnvironment,
      }),
    );
  const limited = await start('limited', [`memory.budget_bytes=${budgetMiB * 2 ** 20}`]);
  // Both clusters get the same record cache. Otherwise, the comparison would only show that the default budget caches more keys.
  const { recordCacheBytes } = planMemory(budgetMiB * 2 ** 20);
  const baseline = await start('baseline', [`storage.record_cache_bytes=${recordCacheBytes}`]);
  const data = { target: 'kindred', keys, valueBytes: storedValueBytes } as const;
  notify(`writing ${whole(keys)} keys to each of the two clusters`);
  const [, whileFilling] = await withMemory(limited, fill(limited, data));
  await fill(baseline, data);

  const slices = Math.ceil((minutes * 60) / sliceSecondsMax);
  const seconds = (minutes * 60) / slices;
  const uniform = { bucket: 'default', keys };
  using limitedProgram = new LoadProgram(installation.command, 'kindred', limited);
  using baselineProgram = new LoadProgram(installation.command, 'kindred', baseline);
  const runSlice = async (name: string, program: LoadProgram, length: number): Promise<Figures> => {
    // The slices form one continuous load, so there is no wait for compaction between them.
    const figures = await program.run(uniformJob(session.directory, { ...uniform, seconds: length }), 0);
    notify(`${name}: ${whole(figures.perSecond)}/s, ${whole(figures.nodeMiB)} MiB`);
    return figures;
  };
  const own: Figures[] = [];
  const usual: Figures[] = [];
  const runSlices = async (): Promise<void> => {
    for (let slice = 1; slice <= slices; slice++) {
      own.push(await runSlice(`${budgetMiB} MiB, ${slice} of ${slices}`, limitedProgram, seconds));
      if (slice % slicesPerBaseline !== 0 && slice < slices) continue;
      await untilIdle(limited, idleSecondsMax);
      usual.push(await runSlice('default budget', baselineProgram, seconds / 2));
    }
  };
  await baselineProgram.warmUp(session.directory, { ...uniform, seconds: 2 * seconds });
  const [, samples] = await withMemory(limited, runSlices());
  return conclude(session, options, { own, usual, samples, whileFilling });
}

interface Measured {
  readonly own: readonly Figures[];
  readonly usual: readonly Figures[];
  /** The samples of each node. */
  readonly samples: readonly (readonly MemorySample[])[];
  readonly whileFilling: readonly (readonly MemorySample[])[];
}

async function conclude(session: Session, options: SoakOptions, measured: Measured): Promise<number> {
  const { budgetMiB, minutes, keys, client } = options;
  const nodes = measured.samples.map((samples, index) => ({
    fillPeakMiB: peak(measured.whileFilling[index] ?? [], 'anonymousMiB'),
    peakMiB: peak(samples, 'anonymousMiB'),
    residentPeakMiB: peak(samples, 'residentMiB'),
    slopeMiBPerMinute: lateSlope(samples),
  }));
  say(`\n${whole(keys)} keys, ${minutes} minutes, 64 ${client} callers, half gets and half puts\n`);
  say(
    columnTable(
      ['node', '', 'peak anonymous MiB', 'during the fill', 'peak RSS MiB', 'MiB/minute, last two thirds'],
      nodes.map((node, index) => [
        `n${index + 1}`,
        '',
        ...[node.peakMiB, node.fillPeakMiB, node.residentPeakMiB].map(whole),
        node.slopeMiBPerMinute.toFixed(2),
      ]),
    ),
  );
  const [own, usual] = [medianFigures(measured.own), medianFigures(measured.usual)];
  say('');
  for (const [name, figures, slices] of [
    [`${budgetMiB} MiB`, own, measured.own],
    ['default budget', usual, measured.usual],
  ] as const) {
    const slowest = whole(Math.min(...slices.map(({ perSecond }) => perSecond)));
    say(
      `${name}: median ${whole(figures.perSecond)}/s, slowest ${slowest}/s, p99 ${whole(figures.p99Ms)} ms`,
    );
    if (figures.failures > 0)
      say(`${name}: ${figures.failures} calls FAILED; the first: ${figures.firstError}`);
  }
  const { rateShare, lateRateShare } = rateShares(measured.own, measured.usual);
  const slopeMax = (growthShareMax * budgetMiB) / ((minutes * 2) / 3);
  const targets = {
    [`anonymous memory at most ${budgetMiB} MiB`]: nodes.every(({ peakMiB }) => peakMiB <= budgetMiB),
    [`anonymous memory at most ${budgetMiB} MiB during the fill`]: nodes.every(
      ({ fillPeakMiB }) => fillPeakMiB <= budgetMiB,
    ),
    [`growth at most ${slopeMax.toFixed(2)} MiB/minute`]: nodes.every(
      ({ slopeMiBPerMinute }) => slopeMiBPerMinute <= slopeMax,
    ),
    [`at least ${percent(rateShareMin)} of the default budget's rate (${percent(rateShare)})`]:
      rateShare >= rateShareMin,
    [`at least ${percent(rateShareMin)} of that rate in the last third (${percent(lateRateShare)})`]:
      lateRateShare >= rateShareMin,
  };
  for (const [target, isMet] of Object.entries(targets)) say(`${target}: ${isMet ? 'met' : 'MISSED'}`);
  await session.keepResults('soak', {
    options,
    nodes,
    rateShare,
    lateRateShare,
    own: measured.own,
    usual: measured.usual,
  });
  return own.failures + usual.failures === 0 && Object.values(targets).every(Boolean) ? 0 : 1;
}

type Rate = Pick<Figures, 'perSecond'>;

/**
 * Divides the median rate of each group of slices by the rate of the baseline slice that follows it, which cancels any drift in the
 * machine's speed. Returns the median of these ratios over the whole run and over its last third.
 */
export function rateShares(
  own: readonly Rate[],
  usual: readonly Rate[],
): { readonly rateShare: number; readonly lateRateShare: number } {
  const shares = usual.map((baseline, index) => {
    const group = own.slice(index * slicesPerBaseline, (index + 1) * slicesPerBaseline);
    return median(group.map(({ perSecond }) => perSecond)) / baseline.perSecond;
  });
  const late = shares.slice(Math.floor((shares.length * 2) / 3));
  return { rateShare: median(shares), lateRateShare: median(late) };
}

/** Returns the least-squares slope of anonymous memory over the last two thirds of the samples, in MiB per minute. */
export function lateSlope(samples: readonly MemorySample[]): number {
  const late = samples.slice(Math.floor(samples.length / 3));
  const sum = (term: (sample: MemorySample) => number): number =>
    late.reduce((total, sample) => total + term(sample), 0);
  const middle = sum(({ minute }) => minute) / late.length;
  return (
    sum(({ minute, anonymousMiB }) => (minute - middle) * anonymousMiB) /
    sum(({ minute }) => (minute - middle) ** 2)
  );
}
