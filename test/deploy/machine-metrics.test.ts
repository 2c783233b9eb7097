/**
 * Measures the series of a real shard, and extrapolates them to large machines with the real placement.
 *
 * @module-tag slow
 */

import { beforeAll, expect, test, vi } from 'vitest';
import { ClusterLayout } from '../../src/config/cluster-layout.ts';
import { parseConfig } from '../../src/config/parse-config.ts';
import { machineOf } from '../../src/core/layout/machines.ts';
import { loadHash64 } from '../../src/env/xxhash.ts';
import { mergedMetrics } from '../../src/supervisor/merged-metrics.ts';
import { RealCluster } from '../support/clusters/real-cluster.ts';

/** The metrics of the shard n1-0, from its own port. */
let shardText: string;
/** The metrics of the machine n1. */
let machineText: string;

beforeAll(async () => {
  await using cluster = await RealCluster.start({ nodes: 2, shards: 2 });
  const machine = cluster.node('n1');
  const [shard = machine] = machine.members;
  const scrape = async (origin: string): Promise<string> => await (await fetch(`${origin}/metrics`)).text();
  const key = { key: new TextEncoder().encode('cart') };
  await shard.keyValue.put({ key, value: { data: key.key } });
  await shard.keyValue.get({ key });
  await vi.waitFor(
    async () => {
      shardText = await scrape(shard.httpOrigin);
      expect(shardText).toContain('kindred_comparison_age_seconds{peer="n2-0"}');
    },
    { timeout: 60_000, interval: 500 },
  );
  machineText = await scrape(machine.httpOrigin);
});

/** Returns the number of series of one machine in a cluster of 16, if every peer has the series that n2-0 had. */
async function seriesOf(shards: number): Promise<number> {
  const members = Array.from({ length: 16 }, (_, index) => ({
    id: `m${index}`,
    host: `10.0.0.${index + 1}`,
    shards,
  }));
  const text = JSON.stringify({ node: 'm0', cluster: { partitions: 16_384 }, members });
  const { config } = parseConfig({ file: { name: 'kindred.yaml', text } });
  const hash64 = await loadHash64();
  const texts = config.members
    .filter(({ machine }) => machine === 'm0')
    .map(({ id: node }) => {
      const { others, sharingNodes } = new ClusterLayout({ ...config, node }, hash64);
      const lines = shardText.split('\n').flatMap((line) => {
        if (!line.includes('peer="')) return line;
        if (!line.includes('peer="n2-0"')) return [];
        return others.map((peer) =>
          line
            .replace('"n2-0"', `"${peer.id}"`)
            .replace('"n2"', `"${machineOf(peer)}"`)
            .replace(/shares_data="\w+"/, `shares_data="${sharingNodes.has(peer.id)}"`),
        );
      });
      return [node, lines.join('\n')] as const;
    });
  return mergedMetrics(texts).match(/^\w/gm)?.length ?? 0;
}

test('a machine describes each peer from the view of the shard that shares data with it', () => {
  expect(machineText.match(/^kindred_peer_info.*/gm)?.sort()).toEqual([
    'kindred_peer_info{shard="n1-0",peer="n1-1",peer_machine="n1",shares_data="false"} 1',
    'kindred_peer_info{shard="n1-0",peer="n2-0",peer_machine="n2",shares_data="true"} 1',
    'kindred_peer_info{shard="n1-1",peer="n1-0",peer_machine="n1",shares_data="false"} 1',
    'kindred_peer_info{shard="n1-1",peer="n2-1",peer_machine="n2",shares_data="true"} 1',
  ]);
});

test('a machine of 16 shards in a cluster of 16 has fewer than 25,000 series, in proportion to its shards', async () => {
  const [ofEight, ofSixteen] = [await seriesOf(8), await seriesOf(16)];
  expect(ofSixteen).toBeLessThan(25_000);
  expect(ofSixteen / ofEight).toBeGreaterThan(1.8);
  expect(ofSixteen / ofEight).toBeLessThan(2.2);
});
