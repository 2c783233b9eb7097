/** A backup doesn't take one node's word for the buckets, the permissions, the time or the contents of a partition. */

import { expect, test } from 'vitest';
import type { Endpoints } from '../../../src/backup/any-node.ts';
import {
  type BackupReach,
  backupClock,
  backupRequest,
  backupTimeMs,
  clusterFacts,
} from '../../../src/backup/cluster-facts.ts';
import type { Node } from '../../../src/toolkit/client/client.ts';
import { exportedValues } from '../../support/exported-values.ts';
import { bank, key, put } from '../../support/transaction-parts.ts';
import { backupEndpoints, simulatedFailure } from '../world/backup-endpoints.ts';
import { at, collect, increment, keyOf, names, ttl } from './harness/requests.ts';
import { localBucket, noAntiEntropy } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const hourMicros = 3_600e6;
const survivor = { allowIncomplete: true };

function endpoints(cluster: SimulatedCluster, ...ids: string[]): Endpoints {
  const nodes = cluster.select(...ids).map(({ id, admin, topology, access, probes }): Node => {
    const calls: Record<PropertyKey, (request: never) => unknown> = {
      ...admin,
      ...topology,
      ...access,
      ...probes,
    };
    return {
      endpoint: id,
      call: (_, method, request) =>
        Promise.resolve(calls[method]?.(request as never)).catch((error) =>
          Promise.reject(simulatedFailure(error, id)),
        ) as never,
    };
  });
  return backupEndpoints(nodes);
}

async function bucketsOf(client: Endpoints, reach: BackupReach = {}): Promise<string[]> {
  return (await clusterFacts(client, reach)).configuration.buckets.map(({ name }) => name).sort();
}

async function saved(
  cluster: SimulatedCluster,
  via: string,
  bucket = 'default',
  reach: BackupReach = {},
): Promise<Record<string, string>> {
  return exportedValues(await collect(cluster.node(via).exports.export(backupRequest(bucket, reach))));
}

async function fill(cluster: SimulatedCluster, via: string, more = {}): Promise<Record<string, string>> {
  for (const name of names(16)) await cluster.put(via, name, 'v', more);
  return Object.fromEntries(names(16).map((name) => [name, 'v']));
}

test('a node that is cut off does not decide the buckets or the permissions', async () => {
  const cluster = await SimulatedCluster.start();
  const { admin, access } = cluster.node('n2');
  const addRole = (name: string) =>
    access.changeAccess({ changes: [{ change: { $case: 'role', value: { name } } }] });
  await addRole('early');
  await cluster.cut('n1');
  await admin.createBucket({ name: 'orders' });
  await addRole('late');

  await expect(bucketsOf(endpoints(cluster, 'n1'))).rejects.toThrow(
    /n1 can't confirm the list of buckets and the permissions, because n2 did not respond.*--allow-incomplete/,
  );
  const all = endpoints(cluster, 'n1', 'n2');
  expect(await bucketsOf(all)).toEqual(['default', 'orders']);
  expect(JSON.stringify((await clusterFacts(all, {})).access)).toContain('late');
});

test('a node that has missed a map fetches it for a backup', { tags: 'slow' }, async () => {
  const cluster = await SimulatedCluster.start();
  await cluster.node('n2').admin.createBucket({ name: 'carts' });
  await cluster.cut('n1');
  await cluster.node('n2').admin.createBucket({ name: 'orders' });
  const fetches = cluster.hold(({ from, to, call }) => call.$case === 'tellMap' && [from, to].includes('n1'));
  cluster.reconnect();
  await cluster.until(() => fetches.hasCaught());
  const listing = bucketsOf(endpoints(cluster, 'n1'));
  await cluster.advance(100);
  fetches.release();
  expect(await listing).toEqual(['carts', 'default', 'orders']);
});

test('with --local, a majority of the region confirms the buckets and the time', {
  tags: 'slow',
}, async () => {
  const cluster = await SimulatedCluster.start({
    regions: { eu: 2, us: 3 },
    buckets: [localBucket('default', { eu: 2, us: 3 })],
  });
  await cluster.cut('eu');
  await expect(bucketsOf(endpoints(cluster, 'eu1'))).rejects.toThrow(/us1 did not respond/);
  expect(await bucketsOf(endpoints(cluster, 'eu1'), { local: true })).toEqual(['default']);
  expect(await backupTimeMs(endpoints(cluster, 'eu1'), { local: true })).toBeDefined();
});

test('one fast clock decides neither the expiry nor the date', async () => {
  const cluster = await SimulatedCluster.start({ buckets: [bank] });
  await cluster.put('n2', 'gone', 'v', ttl(1));
  await cluster.put('n2', 'session', 'v', ttl(3_600));
  await cluster.put('n2', `${bank.name}:gone`, 'v', ttl(1));
  await cluster.put('n2', `${bank.name}:lock`, 'v', ttl(3_600));
  await cluster.advance(1_100);
  const { clock } = cluster.node('n1').process;
  const nowMs = clock.wallMicros() / 1000;
  clock.jump(2 * hourMicros);

  expect(await saved(cluster, 'n1')).toEqual({ session: 'v' });
  expect(await saved(cluster, 'n1', bank.name)).toEqual({ lock: 'v' });
  const begun = (await backupClock(endpoints(cluster, 'n1'), {}, clock)).now();
  expect(Math.abs(Date.parse(begun) - nowMs)).toBeLessThan(5_000);

  await cluster.kill('n3');
  await expect(backupClock(endpoints(cluster, 'n1', 'n2'), {}, clock)).rejects.toThrow(
    /the clocks of n1, n2 are more than a minute apart/,
  );
  expect(await saved(cluster, 'n1')).toHaveProperty('session');
});

test('two empty stores do not form the quorum of an export', async () => {
  const cluster = await SimulatedCluster.start({ settings: noAntiEntropy });
  const values = await fill(cluster, 'n3', at('all'));
  await cluster.wipe('n1', 'n2');
  await cluster.start('n1', 'n2');
  expect(await saved(cluster, 'n1')).toEqual(values);

  // A restart doesn't make a store forget that it is rebuilding.
  await cluster.put('n1', 'new', 'v');
  await cluster.kill('n3');
  await cluster.restart('n1', 'n2');
  await expect(saved(cluster, 'n1')).rejects.toThrow(
    /Start or reconnect n3, because n1, n2 started with new/,
  );
  await expect(bucketsOf(endpoints(cluster, 'n1'))).rejects.toThrow(/n1 started with new or restored data/);
});

test.each(['replaced', 'restored'])(
  'a %s disk counts toward the quorum only after a repair',
  { tags: 'slow' },
  async (how) => {
    const cluster = await SimulatedCluster.start({ settings: noAntiEntropy });
    const n1 = cluster.node('n1');
    const copy = n1.disk.copy();
    await cluster.kill('n2');
    const values = await fill(cluster, 'n1');
    await cluster.wipe('n1');
    if (how === 'restored') n1.disk.restore(copy, { keepsMarks: false });
    await cluster.start('n1', 'n2');
    expect(await saved(cluster, 'n2')).toEqual(values);
    await cluster.kill('n3');
    await expect(saved(cluster, 'n2')).rejects.toThrow(/Start or reconnect n3, because n1 started with new/);

    await cluster.start('n3');
    await cluster.eventually(async () => {
      const { operation } = await n1.operations.startRepair({});
      const updates = await collect(n1.operations.watchOperation({ id: operation?.id ?? '' }));
      expect(updates.at(-1)?.operation).toMatchObject({ progress: 1, counters: { peers_skipped: 0 } });
    });
    await cluster.kill('n3');
    await cluster.restart('n1');
    expect(await saved(cluster, 'n2')).toEqual(values);
  },
);

test('a new cluster can be backed up with a node down, before any anti-entropy', {
  tags: 'slow',
}, async () => {
  const cluster = await SimulatedCluster.start({ settings: noAntiEntropy });
  await cluster.kill('n3');
  const values = await fill(cluster, 'n1');
  expect(await bucketsOf(endpoints(cluster, 'n1'))).toEqual(['default']);
  expect(await saved(cluster, 'n1')).toEqual(values);
});

test('an export names the node that an unavailable bucket needs', { tags: 'slow' }, async () => {
  const cluster = await SimulatedCluster.start({ buckets: [{ name: 'cache', replication: 1 }] });
  await cluster.kill('n3');
  await expect(saved(cluster, 'n1', 'cache')).rejects.toThrow(/not enough replicas.*Start or reconnect n3$/);
});

test('the last node of three can be backed up, with every type of bucket', async () => {
  const cluster = await SimulatedCluster.start({
    buckets: [bank, { name: 'lww', conflict_policy: 'last-write-wins' }, { name: 'cache', replication: 1 }],
  });
  const { keyValue } = cluster.node('n1');
  await cluster.put('n1', 'cart', 'milk', at('all'));
  await keyValue.update({ key: keyOf('visits'), changes: increment(), ...at('all') });
  await cluster.put('n1', 'lww:color', 'red', at('all'));
  for (const name of names(12)) await cluster.put('n1', `cache:${name}`, 'v');
  const held = await cluster.put('n1', `${bank.name}:held`, 'v', ttl(600));
  const ended = await cluster.put('n1', `${bank.name}:ended`, 'v', ttl(600));
  await keyValue.transact({
    mutations: [put('attached', 'v')],
    lease: { key: key('held'), revision: held.revision ?? 0 },
  });
  await keyValue.transact({
    mutations: [put('orphan', 'v')],
    lease: { key: key('ended'), revision: ended.revision ?? 0 },
  });
  await cluster.delete('n1', `${bank.name}:ended`);
  await cluster.advance(100);
  await cluster.kill('n2', 'n3');
  await cluster.restart('n1');

  const client = endpoints(cluster, 'n1');
  await expect(backupClock(client, {}, cluster.node('n1').process.clock)).rejects.toThrow(
    /only n1 can be reached.*--allow-incomplete/,
  );
  expect(await backupTimeMs(client, survivor)).toBeUndefined();
  expect((await clusterFacts(client, survivor)).incomplete).toContain('--allow-incomplete');
  expect(await saved(cluster, 'n1', 'default', survivor)).toEqual({ cart: 'milk', visits: '1' });
  expect(await saved(cluster, 'n1', 'lww', survivor)).toEqual({ color: 'red' });
  expect(Object.keys(await saved(cluster, 'n1', 'cache', survivor)).sort()).toEqual(
    names(12)
      .filter((name) => cluster.holders(`cache:${name}`).includes('n1'))
      .sort(),
  );
  const messages = await collect(cluster.node('n1').exports.export(backupRequest(bank.name, survivor)));
  expect(exportedValues(messages)).toEqual({ held: 'v', attached: 'v' });
  const expiries = messages
    .flatMap(({ records }) => records)
    .flatMap(({ versions: [one] }) =>
      one?.version?.body?.$case === 'deleted' ? [] : [one?.version?.expireTime],
    );
  expect(expiries).toEqual([expect.anything(), expiries[0]]);
  expect(messages.at(-1)?.proof?.proven).toBe(false);
});

test('an incomplete export takes the newest version of a linearizable key from the nodes that are up', {
  tags: 'slow',
}, async () => {
  const cluster = await SimulatedCluster.start({
    nodes: 5,
    replication: 5,
    buckets: [bank],
    settings: { ...noAntiEntropy, peers: { frame_bytes_max: 2 ** 26 } },
  });
  await cluster.put('n2', `${bank.name}:owner`, 'old');
  await cluster.kill('n1');
  await cluster.eventually(() => cluster.put('n2', `${bank.name}:owner`, 'new'));
  await cluster.advance(100);
  await cluster.kill('n3', 'n4', 'n5');
  await cluster.start('n1');
  expect(await saved(cluster, 'n1', bank.name, survivor)).toEqual({ owner: 'new' });
});
