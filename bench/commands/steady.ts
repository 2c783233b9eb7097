/**
 * `bench steady`: the p99 of Kindred and of etcd at the same number of operations a second, and that of Kindred while its nodes
 * repair and compact.
 */

import { join } from 'node:path';
import { conclude, type InterleavedOptions, type LoadRowResult } from '../interleaved.ts';
import { compactions, loadBusyNodes } from '../profiling/busy-nodes.ts';
import { loadMedian } from '../report/median.ts';
import { type Session, say, tell } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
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
import { type LoadFigures, type LoadSpec, load } from './load.ts';

/** The p99 of busy nodes, in units of that of quiet ones. */
const busyTimesMax = 3;

/** One operation at one rate, on quiet nodes. */
interface QuietRows {
  readonly spec: LoadSpec;
  readonly kindred: LoadRowResult;
  readonly etcd: LoadRowResult;
}

/** The exit code: 1 when an operation failed. Throws if etcd is not installed. */
export async function runSteady(session: Session, options: InterleavedOptions): Promise<number> {
  const etcd = await session.cluster('etcd');
  if (etcd === undefined) throw new Error('this compares with etcd: install it (Debian: etcd-server)');
  const kindred = await session.kindred();
  const directory = join(session.directory, 'kindred');
  const putsPerSecond = await peakOf(kindred, unaryPut, options);
  // All of these come first, because a compaction that a busy node begins would go on during them.
  const quiet = [
    await measureQuiet([kindred, unaryPut], [etcd, etcdPut], options),
    await measureQuiet([kindred, unaryGet], [etcd, etcdGet], options),
  ];
  // One long window, because the median of short ones would leave out those with a compaction.
  const busyTimes = { ...options, windowMs: options.rounds * options.windowMs, putsPerSecond };
  const rows: LoadRowResult[] = [];
  const verdicts: string[] = [];
  for (const { spec, kindred: own, etcd: other } of quiet) {
    tell(`${own.name}, busy`);
    const before = await compactions(directory);
    const median = loadMedian([await loadBusyNodes(kindred, spec, busyTimes)]);
    const made = (await compactions(directory)) - before;
    rows.push(own, other, { system: 'kindred', name: `${own.name}, busy`, median });
    verdicts.push(
      `p99 of ${own.name}: ${(own.median.p99Ms / other.median.p99Ms).toFixed(2)} x etcd's (goal: at most 1 x); ` +
        `during ${made} compactions ${(median.p99Ms / own.median.p99Ms).toFixed(2)} x as long (goal: at most ${busyTimesMax} x)`,
    );
  }
  const code = await conclude(session, 'steady', 'at half of the lower peak', { options, rows });
  say(`\n${verdicts.join('\n')}`);
  return code;
}

async function measureQuiet(
  [kindred, own]: readonly [Cluster, Series],
  [etcd, other]: readonly [Cluster, Series],
  options: InterleavedOptions,
): Promise<QuietRows> {
  const peak = Math.min(await peakOf(kindred, own, options), await peakOf(etcd, other, options));
  const spec = specAtRate(own, peak * busyShare);
  const ofKindred: LoadFigures[] = [];
  const ofEtcd: LoadFigures[] = [];
  for (let round = 1; round <= options.rounds; round++) {
    tell(`round ${round} of ${options.rounds}: ${own.name}`);
    ofEtcd.push(await load(etcd, specAtRate(other, peak * busyShare), options));
    ofKindred.push(await load(kindred, spec, options));
  }
  return {
    spec,
    kindred: { system: own.system, name: own.name, median: loadMedian(ofKindred) },
    etcd: { system: other.system, name: other.name, median: loadMedian(ofEtcd) },
  };
}
