/** Real processes: this release and an earlier one take turns serving one data directory. */

import { expect, test } from 'vitest';
import { root } from '../../tools/command.ts';
import {
  checkoutOfRelease,
  type Release,
  releaseCommits,
  releases,
  releasesWithShards,
} from '../../tools/releases.ts';
import { quickFlags, RealCluster, type RealNode } from '../support/clusters/real-cluster.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';

const buckets =
  '[{name: carts, replication: 1}, {name: locks, replication: 1, conflict_policy: linearizable}]';
/** This many writes push request IDs out of a linearizable record and into the request history. */
const overwrites = 40;

for (const engine of ['lsm', 'btree'] as const) {
  for (const release of releases.slice(releases.indexOf('0.3.0'))) {
    const name = `${engine}: a node keeps its data when it rolls back to ${release} and upgrades again`;
    const run = (shards: number): Promise<void> => rollBack(engine, release, shards);
    if (releasesWithShards.includes(release)) testWithAndWithoutShards(name, { tags: 'slow' }, run);
    else test(name, { tags: 'slow' }, () => run(1));
  }
}

async function rollBack(engine: 'lsm' | 'btree', release: Release, shards: number): Promise<void> {
  const released = await checkoutOfRelease(releaseCommits[release]);
  const flags = [...quickFlags, '--set', `buckets=${buckets}`];
  await using cluster = await RealCluster.plan({ nodes: 1, shards, engine, flags });
  const [node] = cluster.nodes as [RealNode];
  const written = new Map<string, string>();
  // A cluster that this release founds starts with a storage format that releases before 0.7.0 can't read.
  const checkouts = [released, root, released, root];
  for (const [run, checkout] of checkouts.entries()) {
    node.runsFrom(checkout);
    node.start();
    await node.ready();
    const added = { [`small-${run}`]: `value-${run}`, [`large-${run}`]: `${run}`.repeat(8_192) };
    for (const [key, value] of Object.entries(added)) written.set(key, value);
    for (let count = 0; count < overwrites; count++) await kindred(node, 'locks', 'put', 'hot', `${count}`);
    for (const bucket of ['carts', 'locks']) {
      for (const [key, value] of Object.entries(added)) await kindred(node, bucket, 'put', key, value);
      const scanned = await kindred(node, bucket, 'scan');
      for (const [key, value] of written) {
        expect(await kindred(node, bucket, 'get', key)).toContain(value);
        expect(scanned).toContain(key);
      }
    }
    expect(await node.kill('SIGTERM')).toBe(0);
  }
}

async function kindred({ ports }: RealNode, bucket: string, ...command: string[]): Promise<string> {
  const { code, out, err } = await runCommandLine(`127.0.0.1:${ports.client}`, [
    ...command,
    '--bucket',
    bucket,
  ]);
  expect(code, err).toBe(0);
  return out;
}
