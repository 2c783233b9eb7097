/**
 * `bench steady`: the p99 of Kindred and of etcd at the same number of operations a second, and that of Kindred while its nodes
 * repair and compact.
 */

import { join } from 'node:path';
import { compactions, loadBusyNodes } from './busy-nodes.ts';
import type { Cluster } from './cluster.ts';
import { conclude, type InterleavedOptions, type LoadRowResult } from './interleaved.ts';
import {
  busyShare,
  etcdGet,
  etcdPut,
  peakOf,
  type Series,
  specAtRate,
  unaryGet,
  unaryPut,
} from './latency.ts';
import { type LoadFigures, load } from './load.ts';
import { loadMedian } from './median.ts';
import { type Session, type SystemName, say, tell } from './session.ts';

/** The p99 of busy nodes, in units of that of quiet ones. */
const busyTimesMax = 3;

interface Clusters {
  readonly kindred: Cluster;
  readonly etcd: Cluster;
}

/** One operation at one rate. */
interface SteadyRows {
  readonly quiet: LoadRowResult;
  readonly etcd: LoadRowResult;
  readonly busy: LoadRowResult;
}

/** The exit code: 1 when an operation failed. Throws if etcd is not installed. */
export async function runSteady(session: Session, options: InterleavedOptions): Promise<number> {
  const etcd = await session.cluster('etcd');
  if (etcd === undefined) throw new Error('this compares with etcd: install it (Debian: etcd-server)');
  const clusters = { kindred: await session.kindred(), etcd };
  const directory = join(session.directory, 'kindred');
  const putsPerSecond = await peakOf(clusters.kindred, unaryPut, options);
  const compactionsBefore = await compactions(directory);
  const measured = [
    await measure(clusters, [unaryPut, etcdPut], { ...options, putsPerSecond }),
    await measure(clusters, [unaryGet, etcdGet], { ...options, putsPerSecond }),
  ];
  const rows = measured.flatMap(({ quiet, etcd: other, busy }) => [quiet, other, busy]);
  const code = await conclude(session, 'steady', 'at half of the lower peak', { options, rows });
  say(`\n${(await compactions(directory)) - compactionsBefore} compactions in all`);
  for (const { quiet, etcd: other, busy } of measured) {
    const times = (one: LoadRowResult, of: LoadRowResult): string =>
      (one.median.p99Ms / of.median.p99Ms).toFixed(2);
    say(
      `p99 of ${quiet.name}: ${times(quiet, other)} x etcd's (goal: at most 1 x); ` +
        `busy ${times(busy, quiet)} x quiet (goal: at most ${busyTimesMax} x), ${busy.median.failures} refused`,
    );
  }
  return code;
}

/** `putsPerSecond`: Kindred's peak of puts. */
async function measure(
  { kindred, etcd }: Clusters,
  [own, other]: readonly [Series, Series],
  options: InterleavedOptions & { readonly putsPerSecond: number },
): Promise<SteadyRows> {
  const peak = Math.min(await peakOf(kindred, own, options), await peakOf(etcd, other, options));
  const [ownSpec, otherSpec] = [specAtRate(own, peak * busyShare), specAtRate(other, peak * busyShare)];
  const rounds: Record<keyof SteadyRows, LoadFigures[]> = { quiet: [], etcd: [], busy: [] };
  for (let round = 1; round <= options.rounds; round++) {
    tell(`round ${round} of ${options.rounds}: ${own.name}`);
    rounds.etcd.push(await load(etcd, otherSpec, options));
    rounds.quiet.push(await load(kindred, ownSpec, options));
  }
  // These come last, because a compaction that they begin would go on during the others.
  for (let round = 1; round <= options.rounds; round++) {
    tell(`round ${round} of ${options.rounds}: ${own.name}, busy`);
    rounds.busy.push(await loadBusyNodes(kindred, ownSpec, options));
  }
  const row = (system: SystemName, name: string, figures: readonly LoadFigures[]): LoadRowResult => ({
    system,
    name,
    median: loadMedian(figures),
  });
  return {
    quiet: row('kindred', own.name, rounds.quiet),
    etcd: row('etcd', other.name, rounds.etcd),
    busy: row('kindred', `${own.name}, busy`, rounds.busy),
  };
}
