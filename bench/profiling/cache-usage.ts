/** Reads the size and the hit rate of the nodes' caches from their metrics. */

import { setTimeout as sleep } from 'node:timers/promises';
import type { MetricSamples } from '../../test/support/clusters/metric-samples.ts';
import { say } from '../session.ts';
import type { Cluster } from '../targets/cluster.ts';
import { untilIdle } from './server-usage.ts';

/** The totals of all nodes. A metric that a release lacks counts as 0. */
export interface CacheUsage {
  readonly recordBytes: number;
  readonly digestBytes: number;
  readonly reads: number;
  readonly hits: number;
}

const idleSecondsMax = 120;
const growthPollMs = 1_000;

export async function cacheUsage({ nodes = [] }: Cluster): Promise<CacheUsage> {
  const all = await Promise.all(nodes.map((node) => node.metrics()));
  const total = (...series: Parameters<MetricSamples['sum']>): number =>
    all.reduce((sum, samples) => sum + samples.sum(...series), 0);
  return {
    recordBytes: total('kindred_record_cache_bytes'),
    digestBytes: total('kindred_digest_table_bytes'),
    reads: total('kindred_record_reads_total'),
    hits: total('kindred_record_reads_total', { from: 'memory' }),
  };
}

/** Returns the share of the reads between two scrapes that needed no disk, or NaN if there were no reads. */
export function hitRate(before: CacheUsage, after: CacheUsage): number {
  return (after.hits - before.hits) / (after.reads - before.reads);
}

/** Waits until the nodes have filled their own caches and are idle. It sends no requests for keys. */
export async function untilWarm(name: string, cluster: Cluster): Promise<void> {
  const bytes = async (): Promise<number> => {
    const { recordBytes, digestBytes } = await cacheUsage(cluster);
    return recordBytes + digestBytes;
  };
  // The caches grow in steps, so the CPU time must also show that the work is done. Their limits end this loop.
  for (;;) {
    const before = await bytes();
    await sleep(growthPollMs);
    const isIdle = await untilIdle(cluster, idleSecondsMax);
    if ((await bytes()) > before) continue;
    if (!isIdle)
      say(`${name}: the servers are still busy after ${idleSecondsMax} s, which may distort the results`);
    return;
  }
}
