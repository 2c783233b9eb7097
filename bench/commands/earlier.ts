/** `bench earlier`: what gets and puts cost in this checkout, beside an earlier commit. The two are measured in turn. */

import { join } from 'node:path';
import { runCommand } from '../../tools/command.ts';
import { checkoutOfRelease } from '../../tools/releases.ts';
import { fillOnce, type InterleavedOptions } from '../interleaved.ts';
import { median } from '../report/median.ts';
import { columnTable } from '../report/table.ts';
import { type Session, say, tell } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { startKindred } from '../targets/cluster-kindred.ts';
import { hotKeyLoad } from './hot-key.ts';
import { type LoadFigures, type LoadSpec, load, plainLoad } from './load.ts';

export interface EarlierOptions extends InterleavedOptions {
  readonly commits: readonly string[];
}

/** This checkout in units of an earlier commit: the medians of the ratios of all pairs. */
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
const loads: Readonly<Record<string, LoadSpec>> = {
  'get QUORUM': get,
  'put QUORUM': { ...get, mix: { shares: { update: 1 }, distribution: 'uniform' } },
  'get QUORUM, one key, 1,000 at a time': hotKeyLoad,
};
const cpuTimesMax = 1.05;

/** The exit code: 0 if nothing failed and every load is known to cost at most 5 % more CPU. Throws for a commit that is unknown. */
export async function runEarlier(session: Session, options: EarlierOptions): Promise<number> {
  const commits = await Promise.all(options.commits.map(hashOf));
  const checkouts = await Promise.all(commits.map(checkoutOfRelease));
  const clusters = [await session.kindred()];
  for (const [index, checkout] of checkouts.entries()) {
    const directory = join(session.directory, `earlier-${index}`);
    const start = async (): Promise<Cluster> =>
      session.warm(await startKindred({ directory, engine: session.engine, checkout }));
    clusters.push(await session.own(directory, start));
  }
  const rows: (PairRatios & { readonly name: string; readonly commit: string })[] = [];
  let failures = 0;
  for (const [name, spec] of Object.entries(loads)) {
    tell(name);
    const [own = [], ...others] = await inTurn(clusters, spec, options);
    // Failures of an earlier commit count, too, because they make it look more expensive.
    for (const round of [own, ...others].flat()) failures += round.failures;
    for (const [index, commit] of commits.entries())
      rows.push({ name, commit: commit.slice(0, 8), ...pairRatios(own, others[index] ?? []) });
  }
  say(`\nthis checkout in units of an earlier commit; medians of ${options.rounds} pairs\n`);
  say(
    columnTable(
      ['', 'commit', 'CPU/op', 'ops/s'],
      rows.map(({ name, commit, cpu, rate }) => [name, commit, cpu.toFixed(2), rate.toFixed(2)]),
    ),
  );
  if (failures > 0) say(`${failures} operations FAILED, so the figures mean little`);
  await session.keepResults('earlier', { options, rows, failures });
  return failures > 0 || !rows.every(({ cpu }) => cpu <= cpuTimesMax) ? 1 : 0;
}

/** Ratios are taken pair by pair, because the speed of a machine drifts. `cpu` is NaN where the system does not tell it. */
export function pairRatios(own: readonly Cost[], earlier: readonly Cost[]): PairRatios {
  const ratio = (figure: keyof Cost): number =>
    median(own.map((round, at) => (round[figure] ?? Number.NaN) / (earlier[at]?.[figure] ?? Number.NaN)));
  return { cpu: ratio('cpuMicros'), rate: ratio('perSecond') };
}

/** Checkouts are kept under their names, and a name such as `HEAD~1` changes its meaning. */
async function hashOf(name: string): Promise<string> {
  const { exitCode, output } = await runCommand('git', [
    'rev-parse',
    '--verify',
    '--quiet',
    `${name}^{commit}`,
  ]);
  if (exitCode !== 0)
    throw new Error(`${name} is no commit of this checkout; a shallow one needs git fetch --unshallow`);
  return output.trim();
}

/** The rounds of each cluster. */
async function inTurn(
  clusters: readonly Cluster[],
  spec: LoadSpec,
  options: InterleavedOptions,
): Promise<readonly (readonly LoadFigures[])[]> {
  const runs = clusters.map((cluster) => ({ cluster, rounds: [] as LoadFigures[] }));
  for (const { cluster } of runs) {
    await fillOnce(cluster, spec);
    // Not counted, because the code of this load may not be compiled yet.
    await load(cluster, spec, options);
  }
  for (let round = 0; round < options.rounds; round++) {
    // A cluster may still compact during the next one's turn, so the order changes.
    for (const { cluster, rounds } of round % 2 === 0 ? runs : runs.toReversed())
      rounds.push(await load(cluster, spec, options));
  }
  return runs.map(({ rounds }) => rounds);
}
