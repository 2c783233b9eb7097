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

test('after a crash, 0.7.0 rejects the directory until this release has started and stopped', {
  tags: 'slow',
}, async () => {
  const released = await checkoutOfRelease(releaseCommits['0.7.0']);
  const flags = [...quickFlags, '--set', `buckets=${buckets}`];
  await using cluster = await RealCluster.start({ nodes: 1, engine: 'lsm', flags });
  const [node] = cluster.nodes as [RealNode];
  const keys: string[] = [];
  const startFrom = async (checkout: string): Promise<void> => {
    node.runsFrom(checkout);
    node.start();
    await node.ready();
  };
  const expectKeysAndStop = async (): Promise<void> => {
    for (const key of keys) expect(await kindred(node, 'carts', 'get', key)).toContain(`value of ${key}`);
    expect(await node.kill('SIGTERM')).toBe(0);
  };
  const putKeys = async (): Promise<void> => {
    for (let count = 0; count < overwrites; count++) {
      keys.push(`key-${keys.length}`);
      await kindred(node, 'carts', 'put', keys.at(-1) as string, `value of ${keys.at(-1)}`);
    }
  };
  let rejection: unknown;
  // An unsynced batch can detach the log just before the crash, and 0.7.0 then has every write.
  for (let crashes = 0; crashes < 10 && rejection === undefined; crashes++) {
    await putKeys();
    await node.kill('SIGKILL');
    rejection = await startFrom(released).then(expectKeysAndStop, (error: unknown) => error);
    await startFrom(root);
  }
  expect(String(rejection)).toMatch(/has storage format 15.*Start the version that wrote it/);
  await putKeys();
  expect(await node.kill('SIGTERM')).toBe(0);
  await startFrom(released);
  await expectKeysAndStop();
});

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
