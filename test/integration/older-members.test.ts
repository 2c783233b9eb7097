/**
 * Real processes: a node that meets a member older than the previous release refuses to start, and its advice works.
 *
 * @module-tag slow
 */

import { rmSync } from 'node:fs';
import { expect, test } from 'vitest';
import { ClusterChange_State } from '../../src/gen/kindred/v1/cluster.ts';
import { openEngine } from '../../src/storage/engines/open-engine.ts';
import { SERVER_EXIT } from '../../src/toolkit/exit-code.ts';
import { root } from '../../tools/command.ts';
import { checkoutOfRelease, previousCommit, previousRelease, releaseCommits } from '../../tools/releases.ts';
import { quickFlags, RealCluster, type RealNode, until } from '../support/clusters/real-cluster.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';
import { replaceProgram } from '../survival/upgrade.ts';

const tooOld = '0.7.0';
const buckets = [{ name: 'default' }, { name: 'locks', conflict_policy: 'linearizable' }];
const keys = buckets.map(({ name }) => ({ bucket: name, key: Buffer.from('cart') }));
const value = { data: Buffer.from('milk') };

async function startOldCluster(): Promise<RealCluster> {
  const checkout = await checkoutOfRelease(releaseCommits[tooOld]);
  const cluster = await RealCluster.start({ checkout, buckets, flags: quickFlags });
  for (const key of keys) await retryingClient(cluster.node(0)).put({ key, value });
  return cluster;
}

async function expectData({ nodes }: Pick<RealCluster, 'nodes'>): Promise<void> {
  for (const client of nodes.map(retryingClient))
    for (const key of keys) expect((await client.get({ key })).versions).toMatchObject([{ body: { value } }]);
}

async function expectRefusal(node: RealNode, advice: string): Promise<void> {
  await expect.poll(() => node.isRunning, { timeout: 120_000, message: `${node.id} still runs` }).toBe(false);
  expect(await node.exited, node.log).toBe(SERVER_EXIT.storage);
  for (const text of [tooOld, advice]) expect(node.log).toContain(text);
}

async function rollAll(cluster: RealCluster, checkout: string, numbers = [0, 1, 2]): Promise<void> {
  for (const number of numbers) await replaceProgram(cluster, number, checkout, () => {});
}

async function entriesOf({ data }: RealNode): Promise<unknown[]> {
  const engine = await openEngine({ kind: 'lsm', path: data, integrityCheck: 'quick' });
  const all = { from: Uint8Array.of(0), to: Uint8Array.of(0xff, 0xff) };
  return await Array.fromAsync(engine.entries(all), (entry) =>
    entry.map((bytes) => Buffer.from(bytes).toString('hex')),
  ).finally(() => engine.close());
}

test('an upgraded node changes nothing, and the cluster can go through the previous release', async () => {
  await using cluster = await startOldCluster();
  const node = cluster.node(0);
  await node.kill('SIGTERM');
  const entries = await entriesOf(node);
  expect(entries).not.toEqual([]);
  node.runsFrom(root);
  node.start();
  await expectRefusal(node, `first run ${previousRelease} on every node`);
  expect(await entriesOf(node)).toEqual(entries);

  node.runsFrom(await checkoutOfRelease(releaseCommits[tooOld]));
  node.start();
  await cluster.ready();
  await rollAll(cluster, await checkoutOfRelease(previousCommit));
  await rollAll(cluster, root);
  await expectData(cluster);
});

test('a cluster whose nodes are all stopped upgrades directly, and needs the setting only once', async () => {
  await using cluster = await startOldCluster();
  await Promise.all(cluster.nodes.map((node) => node.kill('SIGTERM')));
  for (const node of cluster.nodes) node.runsFrom(root);
  cluster.node(0).start();
  await expectRefusal(
    cluster.node(0),
    'stop all nodes, and start each one with --set storage.offline_upgrade=true',
  );

  for (const node of cluster.nodes) node.start(['--set', 'storage.offline_upgrade=true']);
  await cluster.ready();
  await rollAll(cluster, root, [0]);
  await expectData(cluster);
});

const emptyAdvice = `Upgrade every member to ${previousRelease} first`;

test('a member whose disk was replaced starts only after the others run the previous release', async () => {
  await using cluster = await startOldCluster();
  const emptied = cluster.node(2);
  await emptied.kill('SIGKILL');
  rmSync(emptied.data, { recursive: true });
  emptied.runsFrom(root);
  emptied.start();
  await expectRefusal(emptied, emptyAdvice);
  await expectData({ nodes: cluster.others(emptied) });

  for (const node of cluster.others(emptied)) {
    await node.kill('SIGTERM');
    node.runsFrom(await checkoutOfRelease(previousCommit));
    node.start();
  }
  emptied.start();
  await cluster.ready();
  await expectData(cluster);
});

test('a new node is added only after the members run the previous release', async () => {
  await using cluster = await startOldCluster();
  const first = cluster.node(0);
  const joining = await cluster.join(first);
  await expectRefusal(joining, emptyAdvice);

  for (const node of cluster.others(joining)) {
    await node.kill('SIGTERM');
    node.runsFrom(await checkoutOfRelease(previousCommit));
    node.start();
    await node.ready();
  }
  joining.start();
  await until(async () => {
    const { plan } = await first.admin.planChange({ add: [joining.id] });
    return (await first.admin.applyChange({ planId: `${plan?.id}` })).mapNumber > 0;
  }, 120_000);
  await until(
    async () => (await first.clusterStatus()).change?.state === ClusterChange_State.STATE_DONE,
    120_000,
  );
  await expectData(cluster);
});
