/**
 * Nodes with real disks and TLS restart at new addresses, from their own disks or from copies. The simulated scenarios `new-addresses`
 * and `copied-disks` cover the other kinds of moves.
 */

import { cpSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { SERVER_EXIT } from '../../src/toolkit/exit-code.ts';
import { RunDirectory } from '../campaign/run-directory.ts';
import { quickFlags, RealCluster, type RealClusterOptions } from '../support/clusters/real-cluster.ts';
import { testWithAndWithoutShards } from '../support/clusters/with-shards.ts';
import { runCommandLine } from '../support/fakes/scripted-node.ts';
import { retryingClient } from '../support/grpc/retrying-client.ts';
import { TestAuthority } from '../support/tls/test-authority.ts';

const key = { bucket: 'orders', key: Buffer.from('1') };
const value = { data: Buffer.from('paid') };

testWithAndWithoutShards(
  'all nodes move after the map has changed, and two of them swap addresses',
  { tags: 'gate' },
  async (shards) => {
    await using directory = new RunDirectory();
    const options = {
      shards,
      flags: quickFlags,
      directory: directory.path,
      settings: await peerTls(directory.path),
    };
    await using before = await RealCluster.start(options);
    await writeOrder(before);
    await stop(before);

    const ports = { n1: before.node('n2').ports, n2: before.node('n1').ports };
    await using after = await RealCluster.start({ ...options, of: (id) => ({ ports: ports[id as 'n1'] }) });
    const members = after.nodes.flatMap((node) => node.members);
    for (const { topology } of members) {
      await expect
        .poll(async () => (await topology.getTopology({})).topology?.nodes)
        .toMatchObject(members.map(({ id, address }) => ({ id, address })));
    }
    await expectOrder(after);
  },
);

testWithAndWithoutShards(
  'copies of the disks reject their original, and become a separate cluster after a recovery',
  { tags: 'slow' },
  async (shards) => {
    const options: RealClusterOptions = { shards, flags: quickFlags };
    await using original = await RealCluster.start(options);
    await writeOrder(original, { conflict_policy: 'linearizable' });
    await stop(original);
    await using clone = await RealCluster.plan(options);
    for (const { id, data } of original.nodes) cpSync(data, clone.node(id).data, { recursive: true });
    for (const node of original.nodes) node.start();
    await original.ready();

    // This copy has a new address, but its peers are the original members.
    const { data } = clone.node('n3');
    const of = (id: string) => (id === 'n3' ? { data } : { ports: original.node(id).ports });
    await using mistaken = await RealCluster.plan({ ...options, of });
    const copy = mistaken.node('n3');
    copy.start();
    await copy.logged('--set storage.copy_of=test');
    expect(await copy.exited).toBe(SERVER_EXIT.storage);

    for (const node of clone.nodes) node.start(['--cluster-id', 'staging', '--set', 'storage.copy_of=test']);
    for (const { httpOrigin } of clone.nodes)
      await expect
        .poll(async () => (await fetch(`${httpOrigin}/readyz?strict`)).text())
        .toContain('kindred cluster recover --confirm staging');
    const kindred = (...command: string[]) =>
      runCommandLine(clone.node('n1').address, [...command, '--timeout', '60s']);
    await expect
      .poll(() => kindred('cluster', 'recover', '--confirm', 'staging'), { interval: 500 })
      .toMatchObject({ code: 0 });
    await clone.ready();
    await expect.poll(() => kindred('status'), { interval: 500 }).toMatchObject({ code: 0 });
    await expectOrder(clone);
    await retryingClient(clone.node('n1')).delete({ key });
    await expectOrder(original);
  },
);

/** Issues a certificate for each node, and returns the settings that require them between peers. */
async function peerTls(folder: string): Promise<readonly string[]> {
  const authority = await TestAuthority.create();
  writeFileSync(join(folder, 'ca.crt'), authority.certificate);
  for (const id of ['n1', 'n2', 'n3']) {
    const pair = await authority.issue('node', id);
    writeFileSync(join(folder, `${id}.crt`), pair.certificate);
    writeFileSync(join(folder, `${id}.key`), pair.key);
  }
  const files = [`certificate=${folder}/{id}.crt`, `key=${folder}/{id}.key`, `ca=${folder}/ca.crt`];
  return [...files, 'clients=off', 'metrics=off', 'peers=required'].map((setting) => `tls.${setting}`);
}

async function writeOrder(cluster: RealCluster, settings: Record<string, string> = {}): Promise<void> {
  const node = cluster.node('n1');
  await node.admin.createBucket({ name: key.bucket, settings });
  await cluster.ready();
  await retryingClient(node).put({ key, value });
}

async function expectOrder({ nodes }: RealCluster): Promise<void> {
  for (const node of nodes)
    expect((await retryingClient(node).get({ key })).versions).toMatchObject([{ body: { value } }]);
}

async function stop({ nodes }: RealCluster): Promise<void> {
  expect(await Promise.all(nodes.map((node) => node.kill('SIGTERM')))).toEqual([0, 0, 0]);
}
