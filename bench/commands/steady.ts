/**
 * `bench steady` compares the p99 of Kindred and etcd at the same rate, and measures Kindred's p99 during repair and compaction.
 */

import { join } from 'node:path';
import { conclude, type InterleavedOptions, type LoadRowResult } from '../interleaved.ts';
import { compactions, loadBusyNodes } from '../profiling/busy-nodes.ts';
import { loadMedian } from '../report/median.ts';
import { notify, type Session, say } from '../session.ts';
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

/** The goal for the p99 with background work, as a multiple of the p99 without it. */
const busyTimesMax = 3;

/** The results for one operation at one rate, without background work. */
interface QuietRows {
  readonly spec: LoadSpec;
  readonly kindred: LoadRowResult;
  readonly etcd: LoadRowResult;
}

/** Returns exit code 1 if an operation failed. Throws if etcd is not installed. */
export async function runSteady(session: Session, options: InterleavedOptions): Promise<number> {
  const etcd = await session.cluster('etcd');
  if (etcd === undefined) throw new Error('this benchmark requires etcd (Debian: apt install etcd-server)');
  const kindred = await session.kindred();
  const directory = join(session.directory, 'kindred');
  const putsPerSecond = await peakOf(kindred, unaryPut, options);
  // Measure these first, because compactions from the busy phase would spill over into them.
  const quiet = [
    await measureQuiet([kindred, unaryPut], [etcd, etcdPut], options),
    await measureQuiet([kindred, unaryGet], [etcd, etcdGet], options),
  ];
  // Use one long window, because the median of short windows would hide the ones with a compaction.
  const busyTimes = { ...options, windowMs: options.rounds * options.windowMs, putsPerSecond };
  const rows: LoadRowResult[] = [];
  const verdicts: string[] = [];
  for (const { spec, kindred: own, etcd: other } of quiet) {
    notify(`${own.name}, busy`);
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
    notify(`round ${round} of ${options.rounds}: ${own.name}`);
    ofEtcd.push(await load(etcd, specAtRate(other, peak * busyShare), options));
    ofKindred.push(await load(kindred, spec, options));
  }
  return {
    spec,
    kindred: { system: own.system, name: own.name, median: loadMedian(ofKindred) },
    etcd: { system: other.system, name: other.name, median: loadMedian(ofEtcd) },
  };
}
