/** A node's metrics and gauges show whether a larger record cache would help. */

import { expect, test } from 'vitest';
import { noAntiEntropy } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const limitBytes = 32 * 1024;

async function startWithSmallCache(): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster({ settings: { ...noAntiEntropy, reads: { repair_chance: 0 } } });
  cluster.node('n1').configure({ storage: { path: '/simulated/n1', record_cache_bytes: limitBytes } });
  await cluster.start(...cluster.ids);
  return cluster;
}

async function cacheMetrics(cluster: SimulatedCluster): Promise<Record<string, number>> {
  const lines = (await cluster.node('n1').metrics()).split('\n');
  const value = (series: string): number =>
    Number(lines.find((line) => line.startsWith(`${series} `))?.slice(series.length));
  return {
    record_cache_bytes: value('kindred_record_cache_bytes'),
    record_cache_limit_bytes: value('kindred_record_cache_limit_bytes'),
    record_cache_hits: value('kindred_record_reads_total{from="memory"}'),
    record_cache_misses: value('kindred_record_cache_misses_total'),
    digest_table_bytes: value('kindred_digest_table_bytes'),
  };
}

test('a read of an absent key is neither a hit nor a miss', async () => {
  const cluster = await startWithSmallCache();
  await cluster.put('n1', 'cart', 'milk');
  await cluster.get('n1', 'cart');
  await cluster.get('n1', 'absent');
  expect(await cacheMetrics(cluster)).toMatchObject({
    record_cache_limit_bytes: limitBytes,
    record_cache_hits: 1,
    record_cache_misses: 0,
    digest_table_bytes: 0,
  });
});

test('a node whose records have outgrown the cache reports misses, in its metrics and its gauges', async () => {
  const cluster = await startWithSmallCache();
  for (let index = 0; index < 150; index++) await cluster.put('n1', `key-${index}`, 'x'.repeat(200));
  for (const key of ['key-0', 'key-1', 'key-1']) await cluster.get('n1', key);

  const { digest_table_bytes, ...shared } = await cacheMetrics(cluster);
  expect(digest_table_bytes).toBeGreaterThan(0);
  expect(shared).toMatchObject({ record_cache_hits: 1, record_cache_misses: 2 });
  expect(cluster.node('n1').server.snapshot.gauges).toMatchObject(shared);
});
