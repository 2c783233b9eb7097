/** `bench soak` checks that three nodes stay within a memory budget under a long mixed load, and measures what the budget costs. */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { install, type Language } from '../real-clients/install.ts';
import {
  drawKeys,
  type Figures,
  LoadProgram,
  medianFigures,
  storedValueBytes,
} from '../real-clients/load-program.ts';
import { percent, whole } from '../report/format.ts';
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

/** One node's memory at one time. */
export interface MemorySample {
  readonly minute: number;
  readonly anonymousMiB: number;
  readonly residentMiB: number;
}

const sampleMs = 250;
const sliceSecondsMax = 10;
/** The nodes with the default budget run this many slices before the soak and again after it. */
const baselineSlicesMax = 6;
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
      startKindred({ directory: join(session.directory, name), engine: session.engine, settings }),
    );
  const limited = await start('limited', [`memory.budget_bytes=${budgetMiB * 2 ** 20}`]);
  const baseline = await start('baseline', []);
  const data = { target: 'kindred', keys, valueBytes: storedValueBytes } as const;
  notify(`writing ${whole(keys)} keys to each of the two clusters`);
  const [, whileFilling] = await withMemory(limited, fill(limited, data));
  await fill(baseline, data);

  const slices = Math.ceil((minutes * 60) / sliceSecondsMax);
  const seconds = (minutes * 60) / slices;
  const run = async (name: string, cluster: Cluster, count: number): Promise<Figures[]> => {
    using program = new LoadProgram(installation.command, 'kindred', cluster);
    const job = { bucket: 'default', callers: 64, perSecond: 0, putPercent: 50, seconds };
    const all: Figures[] = [];
    while (all.length < count) {
      const keysPath = drawKeys(session.directory, 'uniform', { keys, seconds });
      const figures = await program.run({ ...job, keysPath, valueBytes: storedValueBytes });
      all.push(figures);
      notify(
        `${name}, ${all.length} of ${count}: ${whole(figures.perSecond)}/s, ${whole(figures.nodeMiB)} MiB`,
      );
    }
    return all;
  };
  const runBaseline = (): Promise<Figures[]> =>
    run('default budget', baseline, Math.min(slices, baselineSlicesMax));
  const before = await runBaseline();
  const [own, samples] = await withMemory(limited, run(`${budgetMiB} MiB`, limited, slices));
  return conclude(session, options, {
    own,
    usual: [...before, ...(await runBaseline())],
    samples,
    whileFilling,
  });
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
  const rateShare = own.perSecond / usual.perSecond;
  const slopeMax = (growthShareMax * budgetMiB) / ((minutes * 2) / 3);
  const targets = {
    [`anonymous memory at most ${budgetMiB} MiB`]: nodes.every(({ peakMiB }) => peakMiB <= budgetMiB),
    [`growth at most ${slopeMax.toFixed(2)} MiB/minute`]: nodes.every(
      ({ slopeMiBPerMinute }) => slopeMiBPerMinute <= slopeMax,
    ),
    [`at least ${percent(rateShareMin)} of the default budget's rate (${percent(rateShare)})`]:
      rateShare >= rateShareMin,
  };
  for (const [target, isMet] of Object.entries(targets)) say(`${target}: ${isMet ? 'met' : 'MISSED'}`);
  await session.keepResults('soak', { options, nodes, rateShare, own: measured.own, usual: measured.usual });
  return own.failures + usual.failures === 0 && Object.values(targets).every(Boolean) ? 0 : 1;
}

/** Samples each node's memory until `work` ends. Rejects if a node exits. */
async function withMemory<Result>(
  cluster: Cluster,
  work: Promise<Result>,
): Promise<[Result, MemorySample[][]]> {
  const samples = cluster.processes.map((): MemorySample[] => []);
  const startMs = performance.now();
  let hasEnded = false;
  const end = (): void => {
    hasEnded = true;
  };
  work.then(end, end);
  while (!hasEnded) {
    const minute = (performance.now() - startMs) / 60_000;
    for (const [index, server] of cluster.processes.entries()) {
      const { ownBytes = Number.NaN, residentBytes = Number.NaN } = server.memory() ?? {};
      samples[index]?.push({
        minute,
        anonymousMiB: ownBytes / 2 ** 20,
        residentMiB: residentBytes / 2 ** 20,
      });
    }
    await sleep(sampleMs);
  }
  return [await work, samples];
}

function peak(samples: readonly MemorySample[], figure: keyof MemorySample): number {
  return samples.reduce((most, sample) => Math.max(most, sample[figure]), 0);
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
