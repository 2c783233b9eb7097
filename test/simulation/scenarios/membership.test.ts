/** Nodes join and leave, and the replication factor changes, while a client reads and writes. */

import { expect, test } from 'vitest';
import { BlindWrite } from '../../../src/gen/kindred/v1/types.ts';
import { keyPrefix } from '../world/simulated-disk.ts';
import { at, keyOf, type Level, names, ttl } from './harness/requests.ts';
import { shortGrace } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

/** Writes new keys through n1, and remembers them. Each key's value is its name. */
function newWriter(cluster: SimulatedCluster) {
  const keys: string[] = [];
  return {
    keys,
    async write(count = 1): Promise<void> {
      for (const key of names(count, `k${keys.length}-`)) {
        await cluster.put('n1', key, key);
        keys.push(key);
      }
    },
    async expectAll(via: string, level: Level): Promise<void> {
      for (const key of keys) expect(await cluster.get(via, key, at(level))).toEqual([key]);
    },
  };
}

test('two changes of permissions at once each succeed or are rejected, and never have an unknown outcome', async () => {
  const cluster = await SimulatedCluster.start();
  const create = async (via: string, name: string, delayMs: number): Promise<void> => {
    await cluster.advance(delayMs);
    const { access } = cluster.node(via);
    const { mapNumber: ifMapNumber } = await access.getAccess({});
    const changes = [{ change: { $case: 'identity', value: { name } } }] as const;
    const outcome = await access
      .changeAccess({ changes: [...changes], ifMapNumber })
      .then(() => 'applied', String);
    const exists = (await access.getAccess({})).identities.some((identity) => identity.name === name);
    expect(outcome).toMatch(exists ? 'applied' : 'FAILED_PRECONDITION');
  };
  for (let round = 0; round < 14; round++)
    await Promise.all([create('n1', `a${round}`, 0), create(`n${1 + (round % 2)}`, `b${round}`, round % 7)]);
});

test('one node joins and another leaves while a client writes', { tags: 'slow' }, async () => {
  const cluster = await SimulatedCluster.start();
  const writer = newWriter(cluster);
  await writer.write(40);

  await cluster.during(cluster.change('n1', { add: ['n4'] }), 50, writer.write);
  await cluster.during(cluster.change('n4', { remove: ['n2'] }), 50, writer.write);

  const { topology } = await cluster.node('n4').topology.getTopology({});
  expect(topology?.nodes.map(({ id }) => id)).toEqual(['n1', 'n3', 'n4']);
  await writer.expectAll('n4', 'all');
});

test('keys stay intact and readable while the replication factor changes from one to three to two', {
  tags: 'slow',
}, async () => {
  const cluster = await SimulatedCluster.start({ replication: 1 });
  const writer = newWriter(cluster);
  await writer.write(30);
  const causality = { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } as const;
  for (const value of ['one', 'two']) await cluster.put('n1', 'siblings', value, { causality });
  await cluster.put('n1', 'deleted', 'old');
  await cluster.delete('n1', 'deleted');
  await cluster.put('n1', 'expiring', 'v', ttl(3_600));
  const expireTimeOn = async (via: string, level: Level) =>
    (await cluster.node(via).keyValue.get({ key: keyOf('expiring'), ...at(level) })).versions[0]?.expireTime;
  const expireTime = await expireTimeOn('n1', 'all');
  expect(expireTime).toBeDefined();

  const replicate = async (replication: string): Promise<void> => {
    await cluster.node('n3').admin.updateBucket({ name: 'default', settings: { replication } });
    await cluster.changeFinished();
  };
  const expectIntact = async (via: string, level: Level): Promise<void> => {
    await writer.expectAll(via, level);
    expect(await cluster.get(via, 'siblings', at(level))).toEqual(['one', 'two']);
    expect(await cluster.get(via, 'deleted', at(level))).toEqual([]);
    expect(await expireTimeOn(via, level)).toEqual(expireTime);
  };

  await cluster.during(replicate('3'), 50, async () => {
    await writer.write();
    const older = writer.keys.at(-30) ?? '';
    expect(await cluster.get('n2', older, at('quorum'))).toEqual([older]);
  });
  // Every key must have a quorum without n1, which was the only replica of a third of the keys.
  await cluster.stop('n1');
  await expectIntact('n2', 'quorum');

  await cluster.start('n1');
  await replicate('2');
  await expectIntact('n3', 'all');
});

test('garbage-collects tombstones whose clocks include a former replica', { tags: 'slow' }, async () => {
  const cluster = await SimulatedCluster.start({ settings: shortGrace });
  const keys = names(30);
  for (const [index, key] of keys.entries()) await cluster.put(`n${(index % 3) + 1}`, key, 'v');
  await cluster.change('n1', { add: ['n4'] });
  for (const key of keys) await cluster.delete('n1', key);

  const tombstones = () => cluster.nodes.flatMap(({ disk }) => disk.entriesNow(keyPrefix.tombstone)).length;
  expect(tombstones()).toBeGreaterThanOrEqual(keys.length);
  await cluster.until(() => tombstones() === 0);
});

test('a node with an empty disk finds the members that replaced those in its configuration', async () => {
  const cluster = await SimulatedCluster.start();
  await cluster.put('n1', 'order', 'paid');
  const removals = cluster.select('n2', 'n3').map(({ server }) => server.removed);
  const replace = [
    { oldId: 'n2', newId: 'n4' },
    { oldId: 'n3', newId: 'n5' },
  ];
  await cluster.change('n1', { replace });
  await cluster.wait(Promise.all(removals));

  await cluster.wipe('n1');
  await cluster.start('n1');
  expect(await cluster.eventually(() => cluster.get('n1', 'order'))).toEqual(['paid']);
});

test('a node that was replaced as lost fails, and does not report an orderly removal', async () => {
  const cluster = await SimulatedCluster.start();
  await cluster.node('n1').admin.createBucket({ name: 'orders' });
  await cluster.stop('n3');
  await cluster.change('n1', { replace: [{ oldId: 'n3', newId: 'n4' }], lost: ['n3'] });

  const { process } = cluster.node('n3');
  process.startNow();
  // The service manager would not restart the node after an orderly removal.
  await cluster.until(() => process.restarts > 1);
  expect(String(process.failures[0])).toMatch(/^EngineError: .*n3 was removed from simulated/);
});

// The keys may be deleted before the node replicates them again, and its stale records would then bring them back.
test('a node that missed the rollback of a change drops the records that it had copied', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 4, replication: 2 });
  const { admin } = cluster.node('n1');
  for (const key of names(60)) await cluster.put('n1', key, 'v', at('all'));
  const keysOnN2 = () => names(60).filter((key) => cluster.node('n2').stored(key) !== undefined);
  const ownKeys = keysOnN2();

  // The change can't finish while n2 can't complete an exchange.
  const exchanges = cluster.hold(({ from, call }) => from === 'n2' && call.$case === 'endComparison');
  const { plan } = await admin.planChange({ weights: { n2: 3 } });
  await admin.applyChange({ planId: plan?.id ?? '' });
  await cluster.until(() => keysOnN2().length > ownKeys.length);
  await cluster.stop('n2');
  exchanges.release();
  await cluster.eventually(() => admin.abortChange({ lost: ['n2'] }));
  await cluster.changeFinished();

  await cluster.start('n2');
  expect(keysOnN2()).toEqual(ownKeys);
});
