/** Real processes: this release and the previous one take turns serving one data directory. */

import { expect } from 'vitest';
import { root } from '../../tools/command.ts';
import { checkoutOfRelease, previousCommit } from '../../tools/releases.ts';
import { quickFlags, RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';

const buckets = [
  { name: 'carts', replication: 1 },
  { name: 'locks', replication: 1, conflict_policy: 'linearizable' },
];
/** This many writes push request IDs out of a linearizable record and into the request history. */
const overwrites = 40;

for (const engine of ['lsm', 'btree'] as const) {
  const name = `${engine}: a node keeps its data when it rolls back and upgrades again, also after a crash`;
  testWithAndWithoutShards(name, { tags: 'slow' }, async (shards) => {
    const previous = await checkoutOfRelease(previousCommit);
    // The second node is never upgraded, which keeps the rollback possible.
    const options = { nodes: 2, shards, engine, buckets, flags: quickFlags, checkout: previous };
    await using cluster = await RealCluster.start(options);
    const node = cluster.node(0);
    const written = new Map<string, string>();
    const restarts = [
      ['SIGTERM', root],
      ['SIGTERM', previous],
      ['SIGKILL', root],
      ['SIGKILL', previous],
    ] as const;
    for (const [run, [signal, checkout]] of restarts.entries()) {
      const hot = await keyOn(node, 'hot');
      for (let count = 0; count < overwrites; count++) await kindred(node, 'locks', 'put', hot, `${count}`);
      for (const value of [`small-${run}`, `${run}`.repeat(8_192)]) {
        const key = await keyOn(node, `key-${written.size}`);
        for (const { name: bucket } of buckets) await kindred(node, bucket, 'put', key, value);
        written.set(key, value);
      }
      expect(await node.kill(signal)).toBe(signal === 'SIGTERM' ? 0 : signal);
      node.runsFrom(checkout);
      node.start();
      await cluster.ready();
      for (const { name: bucket } of buckets) {
        const scanned = await kindred(node, bucket, 'scan');
        for (const [key, value] of written) {
          expect(await kindred(node, bucket, 'get', key)).toContain(value);
          expect(scanned).toContain(key);
        }
      }
    }
  });
}

/** Returns a key with this prefix whose only replica in each bucket is on the node. */
async function keyOn({ topology, members }: RealNode, prefix: string): Promise<string> {
  for (let number = 0; ; number++) {
    const key = Buffer.from(`${prefix}-${number}`);
    const places = await Promise.all(
      buckets.map(({ name }) => topology.locate({ key: { bucket: name, key } })),
    );
    if (places.every(({ replicas }) => members.some(({ id }) => id === replicas[0]?.nodeId))) return `${key}`;
  }
}

async function kindred({ address }: RealNode, bucket: string, ...command: string[]): Promise<string> {
  const { code, out, err } = await runCommandLine(address, [
    ...command,
    '--bucket',
    bucket,
    '--timeout',
    '30s',
  ]);
  expect(code, err).toBe(0);
  return out;
}
