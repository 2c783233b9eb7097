/** `bench earlier` compares the cost of gets and puts in this checkout with an earlier commit, in alternating rounds. */

import { join } from 'node:path';
import { status } from '@grpc/grpc-js';
import { root, runCommand } from '../../tools/command.ts';
import { checkoutOfRelease } from '../../tools/releases.ts';
import { fillOnce, type InterleavedOptions } from '../interleaved.ts';
import { median } from '../report/median.ts';
import { alternating } from '../report/rounds.ts';
import { columnTable } from '../report/table.ts';
import { notify, type Session, say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { type LoadFigures, type LoadSpec, load, plainLoad } from './load.ts';

export interface EarlierOptions extends InterleavedOptions {
  readonly commits: readonly string[];
}

/** The median ratios of this checkout to an earlier commit, over all pairs of rounds. */
export interface PairRatios {
  readonly cpu: number;
  readonly rate: number;
}

type Cost = Pick<LoadFigures, 'perSecond' | 'cpuMicros'>;

const get: LoadSpec = {
  ...plainLoad,
  target: 'kindred',
  connections: 12,
  arrivals: { kind: 'closed', inFlight: 4 },
};
/** This load has a different value size, so that it gets a separate key. */
const hotKeyLoad: LoadSpec = {
  ...get,
  connections: 100,
  arrivals: { kind: 'closed', inFlight: 10 },
  keys: 1,
  valueBytes: 101,
};
const loads: Readonly<Record<string, LoadSpec>> = {
  'get QUORUM': get,
  'put QUORUM': { ...get, mix: { shares: { update: 1 }, distribution: 'uniform' } },
  'get QUORUM, one key, 1,000 at a time': hotKeyLoad,
};
const cpuTimesMax = 1.05;

/** Returns exit code 0 if nothing failed and every load was measured to use at most 5% more CPU. Throws if a commit is unknown. */
export async function runEarlier(session: Session, options: EarlierOptions): Promise<number> {
  const { rows, failures } = await compareWithEarlier(session, options);
  return failures > 0 || !rows.every(({ cpu }) => cpu <= cpuTimesMax) ? 1 : 0;
}

interface EarlierRow extends PairRatios {
  readonly name: string;
  readonly commit: string;
}

/** Measures each load, and prints and saves the results. */
export async function compareWithEarlier(
  session: Session,
  options: EarlierOptions,
): Promise<{ readonly rows: readonly EarlierRow[]; readonly failures: number }> {
  const commits = await Promise.all(options.commits.map(hashOf));
  const checkouts = await Promise.all(commits.map(checkoutOfRelease));
  const clusters: Cluster[] = [];
  // This checkout starts in the same way as the others, so that only the code differs.
  for (const [index, checkout] of [root, ...checkouts].entries()) {
    const directory = join(session.directory, `earlier-${index}`);
    const start = async (): Promise<Cluster> =>
      session.warm(await startKindred({ directory, engine: session.engine, checkout }));
    clusters.push(await session.own(directory, start));
  }
  const rows: EarlierRow[] = [];
  let failures = 0;
  const failureLines: string[] = [];
  const sides = ['this checkout', ...commits.map((commit) => commit.slice(0, 8))];
  for (const [name, spec] of Object.entries(loads)) {
    notify(name);
    const [own = [], ...others] = await inTurn(clusters, spec, options);
    // The earlier commit's failures also count, because they make it look more expensive.
    for (const round of [own, ...others].flat()) failures += round.failures;
    for (const [index, rounds] of [own, ...others].entries())
      failureLines.push(...failureTexts(rounds).map((text) => `${name}, ${sides[index]}: ${text}`));
    for (const [index, commit] of commits.entries())
      rows.push({ name, commit: commit.slice(0, 8), ...pairRatios(own, others[index] ?? []) });
  }
  say(`\nthis checkout relative to an earlier commit; medians of ${options.rounds} pairs\n`);
  say(
    columnTable(
      ['', 'commit', 'CPU/op', 'ops/s'],
      rows.map(({ name, commit, cpu, rate }) => [name, commit, cpu.toFixed(2), rate.toFixed(2)]),
    ),
  );
  if (failures > 0) say(`${failures} operations FAILED, so the results are unreliable`);
  for (const line of failureLines) say(`  ${line}`);
  await session.keepResults('earlier', { options, rows, failures, failureLines });
  return { rows, failures };
}

/** Computes a ratio for each pair of rounds, because machine speed drifts. `cpu` is NaN if CPU time is unavailable. */
export function pairRatios(own: readonly Cost[], earlier: readonly Cost[]): PairRatios {
  const ratio = (figure: keyof Cost): number =>
    median(own.map((round, at) => (round[figure] ?? Number.NaN) / (earlier[at]?.[figure] ?? Number.NaN)));
  return { cpu: ratio('cpuMicros'), rate: ratio('perSecond') };
}

/** Describes each kind of failure in each round. */
export function failureTexts(
  rounds: readonly Pick<LoadFigures, 'failuresByCode' | 'messagesByCode'>[],
): string[] {
  return rounds.flatMap(({ failuresByCode, messagesByCode }, round) =>
    Object.entries(failuresByCode).map(([code, count]) => {
      const message = messagesByCode?.[code];
      const error = `${status[Number(code)] ?? code}${message === undefined ? '' : ` (${message})`}`;
      return `${count} failed in round ${round + 1} with ${error}`;
    }),
  );
}

/** Resolves a name to a commit hash. Checkouts are cached by name, and the meaning of a name such as `HEAD~1` changes. */
export async function hashOf(name: string): Promise<string> {
  const { exitCode, output } = await runCommand('git', [
    'rev-parse',
    '--verify',
    '--quiet',
    `${name}^{commit}`,
  ]);
  if (exitCode !== 0)
    throw new Error(
      `${name} is not a commit in this checkout; if the clone is shallow, run git fetch --unshallow`,
    );
  return output.trim();
}

/** Measures the clusters alternately and returns the rounds of each. */
async function inTurn(
  clusters: readonly Cluster[],
  spec: LoadSpec,
  options: InterleavedOptions,
): Promise<readonly (readonly LoadFigures[])[]> {
  for (const cluster of clusters) {
    await fillOnce(cluster, spec);
    // This run is discarded because the code for this load may not be JIT-compiled yet.
    await load(cluster, spec, options);
  }
  return await alternating(clusters, options.rounds, (cluster) => load(cluster, spec, options));
}
