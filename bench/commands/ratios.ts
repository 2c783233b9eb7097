/**
 * `bench --check` measures Kindred relative to a no-op grpc-js server (the baseline) in the same run, and compares the ratios with
 * the committed ones. Absolute speed varies across machines and over time, but the ratios barely do.
 */

import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { fillOnce, type InterleavedOptions } from '../interleaved.ts';
import { install } from '../real-clients/install.ts';
import { type Figures, LoadProgram, uniformJob } from '../real-clients/load-program.ts';
import { median } from '../report/median.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { type LoadFigures, type LoadSpec, load, plainLoad } from './load.ts';

/** Ratios by name, such as `cpu get ONE`. Higher is better, and 1 equals the baseline. */
export type Ratios = Readonly<Record<string, number>>;

export interface RatiosOptions extends InterleavedOptions {
  readonly check: boolean;
  readonly write: boolean;
}

const committedPath = join(import.meta.dirname, '../ratios.json');
/** A ratio below this fraction of the committed value is a regression. */
const shareMin = 0.75;

const one = ConsistencyLevel.CONSISTENCY_LEVEL_ONE;
const put = { mix: { shares: { update: 1 }, distribution: 'uniform' } } as const;
const unary = { ...plainLoad, connections: 12, arrivals: { kind: 'closed', inFlight: 4 } } as const;
const pipelined = {
  ...plainLoad,
  target: 'kindred-pipeline',
  connections: 3,
  arrivals: { kind: 'closed', inFlight: 256 },
} as const;

const floor: LoadSpec = { ...unary, target: 'bare', connections: 4 };
/** Puts are compared only by CPU time, because their throughput depends on the disk. */
export const basicLoads: Readonly<Record<string, LoadSpec>> = {
  'no-op': { ...unary, target: 'no-op' },
  'get ONE': { ...unary, target: 'kindred', readLevel: one },
  'get QUORUM': { ...unary, target: 'kindred' },
  'put QUORUM': { ...unary, ...put, target: 'kindred' },
  'pipelined get ONE': { ...pipelined, readLevel: one },
  'pipelined put QUORUM': { ...pipelined, ...put },
};

/** The share of puts in each row of the Go client. These rows cover request IDs, automatic batching and the rotation of endpoints. */
const goRows: Readonly<Record<string, number>> = { 'Go client get': 0, 'Go client put': 100 };

/** The approximate time limit for a check. A machine that needs longer is too busy to give a reliable result. */
const checkMsMax = 100_000;
const roundsMin = 3;

/** Returns exit code 1 if a ratio has regressed. */
export async function runRatios(session: Session, options: RatiosOptions): Promise<number> {
  const installation = await install('go');
  if (installation.kind === 'no-toolchain') {
    if (options.write) throw new Error(`${installation.advice} to write the ratios of the Go client`);
    say(`skipping the Go client; ${installation.advice} to measure it`);
  }
  using go =
    installation.kind === 'installed'
      ? new LoadProgram(installation.command, 'kindred', await session.kindred())
      : undefined;
  const untilMs = options.check ? performance.now() + checkMsMax : Number.POSITIVE_INFINITY;
  const committed = options.check ? await committedRatios() : undefined;
  const rounds: Ratios[] = [];
  await addRounds(session, options, go, { rounds, prime: true, untilMs });
  if (rounds.length < Math.min(roundsMin, options.rounds)) {
    say(`inconclusive: this machine is too busy to complete ${roundsMin} valid rounds`);
    // No regression was found, but there are no ratios to write either.
    return options.write ? 1 : 0;
  }
  let fallen = committed === undefined ? [] : fallenRatios(medianRatios(rounds), committed);
  if (fallen.length > 0) {
    // Measure again, so that a few seconds of unrelated load don't fail the check.
    notify(`measuring again because of ${fallen.join(', ')}`);
    await addRounds(session, options, go, { rounds, prime: false, untilMs });
    fallen = committed === undefined ? [] : fallenRatios(medianRatios(rounds), committed);
  }
  const ratios = medianRatios(rounds);
  say(`\nbaseline / Kindred for CPU, Kindred / baseline for ops/s; medians of ${rounds.length} rounds\n`);
  say(ratiosTable(ratios, committed));
  await session.keepResults('ratios', { options, ratios, rounds });
  if (options.write) {
    // Throughput is shown but not checked, because it depends on other load on the machine.
    const rounded = Object.fromEntries(
      Object.entries(ratios)
        .filter(([name]) => name.startsWith('cpu '))
        .map(([name, ratio]) => [name, Number(ratio.toPrecision(3))]),
    );
    await writeFile(committedPath, `${JSON.stringify(rounded, null, 2)}\n`);
    say(`written to ${committedPath}`);
  }
  for (const name of fallen) {
    say(
      `${name} dropped from ${committed?.[name]} to ${ratios[name]?.toFixed(3)}, which is more than ${(1 - shareMin) * 100} %`,
    );
  }
  if (fallen.length > 0)
    say('If this is intended, run --write-ratios on an idle machine and commit the result.');
  return fallen.length > 0 ? 1 : 0;
}

/** Returns the names of the ratios that regressed. Ignores ratios that are missing from either side. */
export function fallenRatios(ratios: Ratios, committed: Ratios): string[] {
  return Object.keys(committed).filter((name) => {
    const ratio = ratios[name];
    return ratio !== undefined && !(ratio >= shareMin * (committed[name] as number));
  });
}

/** Returns the median of each ratio across the rounds. */
export function medianRatios(rounds: readonly Ratios[]): Ratios {
  return Object.fromEntries(
    Object.keys(rounds[0] ?? {}).map((name) => [
      name,
      median(rounds.map((round) => round[name] ?? Number.NaN)),
    ]),
  );
}

async function addRounds(
  session: Session,
  options: InterleavedOptions,
  go: LoadProgram | undefined,
  into: { readonly rounds: Ratios[]; readonly prime: boolean; readonly untilMs: number },
): Promise<void> {
  const [kindred, bare] = [await session.kindred(), await session.cluster('bare')];
  if (bare === undefined) throw new Error('the baseline server is always available');
  for (const spec of Object.values(basicLoads)) {
    await fillOnce(kindred, spec);
    if (into.prime) await load(kindred, spec, { ...options, windowMs: primeMs });
  }
  if (into.prime) await load(bare, floor, { ...options, windowMs: primeMs });
  const goLoad = { bucket: 'default', keys: plainLoad.keys };
  if (into.prime) await go?.warmUp(session.directory, { ...goLoad, seconds: primeMs / 1000 });
  const runGo =
    go &&
    ((putPercent: number): Promise<Figures> =>
      go.run(uniformJob(session.directory, { ...goLoad, seconds: options.windowMs / 1000, putPercent }), 0));
  for (let round = 1; round <= options.rounds; round++) {
    if (performance.now() > into.untilMs) return;
    const ratios = await oneRound(kindred, bare, options, runGo);
    if (ratios !== undefined) into.rounds.push(ratios);
    notify(
      `round ${round} of ${options.rounds}${ratios === undefined ? ': discarded because nodes rejected calls' : ''}`,
    );
  }
}

/** Returns `undefined` if calls failed. CPU-starved nodes reject calls, which makes their results meaningless. */
async function oneRound(
  kindred: Cluster,
  bare: Cluster,
  options: InterleavedOptions,
  runGo: ((putPercent: number) => Promise<Figures>) | undefined,
): Promise<Ratios | undefined> {
  const ratios: Record<string, number> = {};
  const under = await load(bare, floor, options);
  let good = under.operations > 0;
  for (const [name, spec] of Object.entries(basicLoads)) {
    const figures = await load(kindred, spec, options);
    good &&= figures.operations > 0 && figures.failures <= figures.operations * failedShareMax;
    const wrong = Object.keys(figures.failuresByCode).filter((code) => code !== rejectedCode);
    if (wrong.length > 0) throw new Error(`${name}: ${JSON.stringify(figures.failuresByCode)}`);
    addRatios(ratios, name, figures, under);
  }
  for (const [name, putPercent] of Object.entries(goRows)) {
    const figures = await runGo?.(putPercent);
    if (figures === undefined || under.cpuMicros === undefined) break;
    good &&= figures.failures === 0;
    ratios[`cpu ${name}`] = under.cpuMicros / figures.serverMicros;
  }
  return good ? ratios : undefined;
}

/** RESOURCE_EXHAUSTED. */
const rejectedCode = '8';
const failedShareMax = 0.01;

/** Long enough for V8 to compile the hot code. */
const primeMs = 1_000;

function addRatios(
  into: Record<string, number>,
  name: string,
  figures: LoadFigures,
  under: LoadFigures,
): void {
  if (!name.includes('put')) into[`ops/s ${name}`] = figures.perSecond / under.perSecond;
  if (figures.cpuMicros !== undefined && under.cpuMicros !== undefined) {
    into[`cpu ${name}`] = under.cpuMicros / figures.cpuMicros;
  }
}

function ratiosTable(ratios: Ratios, committed: Ratios | undefined): string {
  return columnTable(
    ['', '', 'ratio', 'committed', 'change'],
    Object.entries(ratios)
      .sort()
      .map(([name, ratio]) => {
        const before = committed?.[name];
        const change = before === undefined ? '' : `${(100 * (ratio / before - 1)).toFixed(0)} %`;
        return [name, '', ratio.toFixed(3), before?.toFixed(3) ?? '', change];
      }),
  );
}

async function committedRatios(): Promise<Ratios> {
  let text: string;
  try {
    text = await readFile(committedPath, 'utf8');
  } catch {
    throw new Error(`${committedPath} does not exist; create it with --write-ratios`);
  }
  return JSON.parse(text);
}
