/** Nodes restart at new addresses, on empty disks and on copied disks. */

import { expect, test, vi } from 'vitest';
import { ConsistencyLevel } from '../../src/gen/kindred/v1/types.ts';
import { MovingCluster, newPlace, newPlaces, pollOptions } from '../support/clusters/moving-cluster.ts';

const all = ['n1', 'n2', 'n3'];
const value = { data: Buffer.from('paid'), contentType: '', metadata: {} };
const key = { bucket: 'orders', key: Buffer.from('1') };
const atAll = { strength: { $case: 'consistency', value: ConsistencyLevel.CONSISTENCY_LEVEL_ALL } } as const;
const slow = { tags: 'slow' };

/** Starts three nodes, changes their cluster map by creating a bucket, and writes a key. */
async function changedCluster(settings: Record<string, string> = {}) {
  const cluster = new MovingCluster();
  const places = await newPlaces();
  await cluster.startAll(places);
  await cluster.get('n1').cluster.createBucket({ name: key.bucket, settings });
  await vi.waitFor(() => cluster.get('n1').keyValue.put({ key, value }), pollOptions);
  return { cluster, places };
}

async function expectKey(cluster: MovingCluster, through: string): Promise<void> {
  const read = await vi.waitFor(() => cluster.get(through).keyValue.get({ key }), pollOptions);
  expect(read.versions).toMatchObject([{ body: { value: { data: value.data } } }]);
}

test('all nodes move after the map has changed, and two of them swap addresses', async () => {
  const { cluster, places } = await changedCluster();
  await cluster.stop(...all);
  await cluster.startAll({ n1: places.n2, n2: places.n1, n3: await newPlace() });
  await expectKey(cluster, 'n3');
});

test('nodes move one by one with only their own entry changed, and find each other after a full restart', async () => {
  const cluster = new MovingCluster();
  const [before, after] = [await newPlaces(), await newPlaces()];
  await cluster.startAll(before);
  const start = (id: keyof typeof after) => cluster.start(id, { ...before, [id]: after[id] });
  for (const id of ['n1', 'n2', 'n3'] as const) {
    await cluster.stop(id);
    await start(id);
    await cluster.connected(...all);
    // The coordinators that stayed must use their new links, although no new map has arrived.
    for (const through of all) {
      const write = { key: { bucket: 'default', key: Buffer.from(`${id} ${through}`) }, value };
      await cluster.get(through).keyValue.put(write);
      await cluster.get(through).keyValue.get({ key: write.key, options: atAll });
    }
  }
  await cluster.stop(...all);
  await Promise.all([start('n1'), start('n2'), start('n3')]);
  await cluster.connected(...all);
  // The configuration files still define the cluster.
  expect((await cluster.get('n1').topology.getTopology({})).topology?.epoch).toBe(1);
});

test('a second process with the same node id is rejected and reported until the first one stops', async () => {
  const { cluster, places } = await changedCluster();
  const n3 = await newPlace();
  await expect(cluster.start('n3', { n3 }, { seed: places.n1, directory: 'second' })).rejects.toThrow(
    `n3 is already a member at 127.0.0.1:${places.n3.peer_port}`,
  );
  const second = await cluster.start('n3', { ...places, n3 }, { directory: 'second' });
  const alarms = () =>
    cluster
      .get('n1')
      .node.snapshot.alarms.map(({ summary }) => summary)
      .join();
  await expect
    .poll(alarms, pollOptions)
    .toContain(`two processes are running with node ID n3: the one at 127.0.0.1:${n3.peer_port} is rejected`);
  await cluster.connected(...all);
  expect(second.node.unreadyReason).toBeDefined();

  await cluster.stop('n3');
  await expect
    .poll(
      async () => (await cluster.get('n1').topology.getTopology({})).topology?.nodes[2]?.address,
      pollOptions,
    )
    .toBe(second.address);
  expect(alarms()).not.toContain('two processes');
});

test('a node of another cluster with the same id and node names is rejected', slow, async () => {
  const [ours, theirs] = [await newPlaces(), await newPlaces()];
  const cluster = new MovingCluster();
  await cluster.startAll(ours);
  await cluster.stop('n3');
  await cluster.start('n3', theirs, { directory: 'other' });
  await cluster.stop('other');
  const other = await cluster.start('n3', { ...theirs, n1: ours.n1 }, { directory: 'other' });
  await expect
    .poll(() => other.node.snapshot.alarms.map(({ summary }) => summary).join(), pollOptions)
    .toContain('may belong to another cluster');
});

test(
  'a node that joined moves with its data and with an empty disk, and so does the whole cluster',
  slow,
  async () => {
    const { cluster, places } = await changedCluster();
    const startN4 = async (seed = places.n1) => await cluster.start('n4', { n4: await newPlace() }, { seed });
    await Promise.all([startN4(), cluster.change({ add: ['n4'] })]);
    for (const isWiped of [false, true]) {
      await cluster.stop('n4');
      if (isWiped) cluster.wipe('n4');
      await startN4();
      await cluster.connected(...all, 'n4');
    }
    await cluster.stop(...all, 'n4');
    const moved = await newPlaces();
    await Promise.all([cluster.startAll(moved), startN4(moved.n2)]);
    await cluster.connected(...all, 'n4');
    await expectKey(cluster, 'n4');
  },
);

test(
  'a node with an empty disk finds the members that replaced those in its configuration',
  slow,
  async () => {
    const { cluster, places } = await changedCluster();
    const joining = ['n4', 'n5'].map(
      async (id) => await cluster.start(id, { [id]: await newPlace() }, { seed: places.n1 }),
    );
    const replace = [
      { oldId: 'n2', newId: 'n4' },
      { oldId: 'n3', newId: 'n5' },
    ];
    await Promise.all([...joining, cluster.change({ replace })]);
    await Promise.all([cluster.get('n2').node.removed, cluster.get('n3').node.removed]);
    await cluster.stop(...all);
    cluster.wipe('n1');
    await cluster.start('n1', places);
    await cluster.connected('n1', 'n4', 'n5');
    await expectKey(cluster, 'n1');
  },
);

test('a node that was replaced as lost fails, and does not report an orderly removal', slow, async () => {
  const { cluster, places } = await changedCluster();
  await cluster.stop('n3');
  const joining = cluster.start('n4', { n4: await newPlace() }, { seed: places.n1 });
  await Promise.all([joining, cluster.change({ replace: [{ oldId: 'n3', newId: 'n4' }], lost: ['n3'] })]);
  const end = await cluster.start('n3', places).then(
    ({ node }) => Promise.race([node.removed, node.failed]),
    (error: unknown) => error,
  );
  expect(end).toMatchObject({
    name: 'EngineError',
    message: expect.stringContaining('n3 was removed from shop'),
  });
});

test('after all directories were copied, errors and alarms name the command that helps', slow, async () => {
  const { cluster, places } = await changedCluster({ conflict_policy: 'linearizable' });
  await cluster.stop(...all);
  for (const id of all) cluster.copyToNewDisk(id);
  await cluster.startAll(places);
  const n1 = cluster.get('n1');
  const command = 'kindred cluster recover --confirm shop';
  await expect(n1.keyValue.get({ key })).rejects.toThrow(command);
  await expect(n1.cluster.createBucket({ name: 'carts' })).rejects.toThrow(command);
  expect(n1.node.snapshot.alarms.map(({ summary }) => summary).join()).toContain(command);

  await n1.cluster.recoverCluster({ confirm: 'shop' });
  await expectKey(cluster, 'n1');
  await vi.waitFor(() => n1.cluster.createBucket({ name: 'carts' }), pollOptions);
  await expect.poll(() => n1.node.snapshot.alarms, pollOptions).toEqual([]);
});
