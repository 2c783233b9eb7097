import { pino } from 'pino';
import { expect, test } from 'vitest';
import { newestFormat } from '../../../src/core/format-numbers.ts';
import { clusterId } from '../world/node-config.ts';
import { thisRelease } from '../world/node-program.ts';
import { at, collect } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const byDefault = { settings: { initial_cluster_state: undefined } };
const identityOf = (cluster: SimulatedCluster, id: string) => cluster.node(id).server.parts.store.identity;
const uidsOf = (cluster: SimulatedCluster) =>
  new Set(cluster.running.map(({ id }) => identityOf(cluster, id).foundingRecord?.clusterUid));

/** Returns a cluster that hasn't started, and the lines that its nodes will log. */
function loggedCluster(): { cluster: SimulatedCluster; lines: readonly string[] } {
  const lines: string[] = [];
  const log = pino({}, { write: (line) => void lines.push(line) });
  const cluster = new SimulatedCluster({
    program: {
      ...thisRelease,
      startNode: (config, parts) => thisRelease.startNode(config, { ...parts, log }),
    },
  });
  return { cluster, lines };
}

test('a majority founds the cluster, and a late member is not one of its founders', async () => {
  const cluster = new SimulatedCluster();
  cluster.node('n3').start();
  await cluster.advance(20_000);
  expect(cluster.node('n3').process.node).toBeUndefined();
  await cluster.start('n2');
  await cluster.put('n2', 'key', 'value');
  await cluster.start('n1');
  expect(cluster.ids.map((id) => identityOf(cluster, id).isFounder)).toEqual([false, true, true]);
  expect([...uidsOf(cluster)]).toEqual([expect.any(String)]);
});

test.for([
  ['new', /Start n1, n2\b/],
  ['existing', /waiting for n1, n2\. Start n1, n2 .*kindred cluster init/],
] as const)('a waiting node in the state %s says which nodes to start', async ([state, advice]) => {
  const { cluster, lines } = loggedCluster();
  cluster.node('n3').configure({ initial_cluster_state: state });
  cluster.node('n3').start();
  await cluster.advance(5_000);
  expect(lines.join()).toMatch(advice);
});

test('new stores do not report an upgrade', async () => {
  const { cluster, lines } = loggedCluster();
  await cluster.start('n1', 'n2');
  await cluster.start('n3');
  await cluster.until(() => cluster.ids.every((id) => identityOf(cluster, id).format === newestFormat));
  expect(lines.filter((line) => line.includes('upgrading'))).toEqual([]);
});

test('the first of two machines founds the cluster alone', async () => {
  const cluster = new SimulatedCluster({ nodes: 2 });
  cluster.separate(['n1'], ['n2']);
  for (const node of cluster.nodes) node.start();
  await cluster.advance(10_000);
  await cluster.put('n1', 'key', 'value', at('one'));
  expect(cluster.node('n2').process.node).toBeUndefined();
  await cluster.heal();
  expect(await cluster.get('n2', 'key')).toEqual(['value']);
});

test('the second of two machines starts alone once it lists only itself', async () => {
  const cluster = new SimulatedCluster({ nodes: 2 });
  cluster.nodes.shift();
  cluster.node('n2').start();
  await cluster.advance(10_000);
  await expect(cluster.put('n2', 'key', 'value')).rejects.toThrow('UNAVAILABLE');
  await cluster.kill('n2');
  cluster.node('n2').configure({ members: [{ id: 'n2', host: 'n2' }] });
  await cluster.start('n2');
  await cluster.put('n2', 'key', 'value');
});

test('empty nodes with different configurations name the difference', async () => {
  const cluster = new SimulatedCluster({ nodes: 2 });
  cluster.node('n2').configure({ buckets: [{ name: 'extra' }] });
  for (const node of cluster.nodes) node.start();
  await cluster.until(() =>
    cluster.nodes.every(({ errorLog }) => /configurations differ: buckets\[extra/.test(errorLog.join())),
  );
});

test('nodes that have run alone without data can still form one cluster', async () => {
  const cluster = new SimulatedCluster();
  const members = cluster.ids.map((id) => ({ id, host: id }));
  for (const member of members) cluster.node(member.id).configure({ members: [member] });
  await cluster.start(...cluster.ids);
  expect(uidsOf(cluster).size).toBe(3);
  for (const node of cluster.nodes) node.configure({ members });
  await cluster.restart(...cluster.ids);
  expect(uidsOf(cluster).size).toBe(1);
});

test('by default, empty nodes wait until an operator founds the cluster, which takes every member', async () => {
  const cluster = new SimulatedCluster(byDefault);
  const [n1, n2, n3] = [cluster.node('n1'), cluster.node('n2'), cluster.node('n3')];
  for (const node of [n1, n2]) node.start();
  await cluster.advance(10_000);
  await expect(n1.init()).rejects.toThrow('UNAVAILABLE: the node has no data, and is waiting for n3.');
  // The rejected request has no later effect.
  n3.start();
  await cluster.advance(20_000);
  expect(cluster.nodes.filter(({ process }) => process.node !== undefined)).toEqual([]);
  expect(await n3.init()).toMatchObject({ founded: true });
  await cluster.start(...cluster.ids);
  expect(await n1.init()).toMatchObject({ founded: false });
  expect([...uidsOf(cluster)]).toEqual([expect.any(String)]);
});

test('a node that may found a cluster automatically gets no votes from those that may not', async () => {
  const cluster = new SimulatedCluster(byDefault);
  cluster.node('n1').configure({ initial_cluster_state: 'new' });
  for (const node of cluster.nodes) node.start();
  await cluster.advance(20_000);
  expect(cluster.node('n1').process.node).toBeUndefined();
});

/** Returns a cluster on default settings whose first machine still lists only itself. */
async function grownCluster(): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster({ nodes: 1, ...byDefault });
  cluster.node('n1').start();
  await cluster.eventually(() => cluster.node('n1').init());
  await cluster.start('n1');
  await cluster.change('n1', { add: ['n2', 'n3'] });
  return cluster;
}

test('the wiped founder of a grown cluster waits for its members', async () => {
  const cluster = await grownCluster();
  const uids = uidsOf(cluster);
  await cluster.kill('n2', 'n3');
  await cluster.wipe('n1');
  cluster.node('n1').start();
  await cluster.advance(20_000);
  expect(cluster.node('n1').process.node).toBeUndefined();
  await cluster.start('n2', 'n3');
  expect(uidsOf(cluster)).toEqual(uids);
});

test('a wiped founder rejects init while members dial it, even if it cannot enter their cluster', async () => {
  const cluster = await grownCluster();
  const n1 = cluster.node('n1');
  await cluster.wipe('n1');
  n1.configure({ cluster: { id: clusterId, partitions: 128 } });
  n1.start();
  for (let count = 0; count < 10; count++) {
    await cluster.advance(7_000);
    await expect(n1.init()).rejects.toThrow('takes it for a member of an existing cluster');
  }
});

test('a lone founder that was initialized again stops once it hears from its former members', async () => {
  const cluster = await grownCluster();
  const n1 = cluster.node('n1');
  await cluster.kill('n2', 'n3');
  await cluster.wipe('n1');
  n1.start();
  await cluster.eventually(() => n1.init());
  await cluster.start('n1');
  cluster.node('n2').start();
  await cluster.until(() => n1.process.failures.join().includes('start it with --join'));
});

test('a standalone node founds its cluster, and adds members only after a restart with a list', async () => {
  const cluster = new SimulatedCluster({ nodes: 1, ...byDefault });
  const n1 = cluster.node('n1');
  n1.configure({ initial_cluster_state: 'standalone' });
  await cluster.start('n1');
  await expect(n1.admin.planChange({ add: ['n2'] })).rejects.toThrow(
    'a standalone node cannot add members: restart n1 with --member n1@n1',
  );
  n1.configure(byDefault.settings);
  await cluster.restart('n1');
  await cluster.change('n1', { add: ['n2'] });

  await cluster.kill('n1');
  n1.configure({ initial_cluster_state: 'standalone' });
  n1.start();
  await cluster.until(() =>
    n1.process.failures.join().includes('has other members, but this node is standalone'),
  );
});

test('a survivor keeps its data from a majority that has founded again, and the advice brings it back', async () => {
  const cluster = await SimulatedCluster.start();
  await cluster.put('n3', 'key', 'old');
  await cluster.inSync('key');
  await cluster.kill('n3');
  await cluster.wipe('n1', 'n2');
  await cluster.start('n1', 'n2');
  cluster.node('n3').start();
  await cluster.until(() => cluster.node('n1').errorLog.join().includes('belong to different clusters'));
  expect(cluster.holders('key')).toEqual(['n3']);
  await cluster.wipe('n1', 'n2');
  await cluster.start('n1', 'n2');
  await cluster.inSync('key');
});

test('an empty node that finds a survivor of its former cluster says so, and the advice founds a new one', async () => {
  const cluster = await SimulatedCluster.start();
  await cluster.kill('n1');
  await cluster.change('n3', { replace: [{ oldId: 'n1', newId: 'n4' }], lost: ['n1'] });
  await cluster.wipe('n1', 'n2', 'n4');
  cluster.nodes.pop();
  const { process } = cluster.node('n1');
  cluster.node('n1').start();
  await cluster.until(() => process.failures.length > 0);
  expect(String(process.failures[0])).toMatch(
    /n1 has no data, and n3 belongs to a running cluster .* stop every node/,
  );
  await cluster.wipe('n3');
  // The simulator would restart the rejected process with --join.
  cluster.nodes.shift();
  cluster.addMachine('n1');
  await cluster.start('n1', 'n2', 'n3');
  expect(identityOf(cluster, 'n1').isFounder).toBe(true);
});

test('an export does not resume on a rebuilt cluster', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 1 });
  const { exports } = cluster.node('n1');
  const [first] = await collect(exports.export({ range: {} }));
  const resume = () => collect(exports.export({ range: {}, resumeToken: first?.resumeToken as Uint8Array }));
  await cluster.restart('n1');
  await resume();
  await cluster.wipe('n1');
  await cluster.start('n1');
  await expect(resume()).rejects.toThrow('is not from an export of this cluster');
});

test.for(['has another configuration', 'is opening its store'])(
  'a wiped majority waits for a survivor that %s',
  async (state) => {
    const cluster = await SimulatedCluster.start();
    const uids = uidsOf(cluster);
    const wiped = cluster.select('n1', 'n2');
    const opened = Promise.withResolvers<void>();
    await cluster.wipe('n1', 'n2');
    if (state === 'has another configuration')
      for (const node of wiped) node.configure({ buckets: [{ name: 'extra' }] });
    else {
      await cluster.kill('n3');
      cluster.program = {
        ...thisRelease,
        startNode: (config, { openEngine, ...parts } = {}) =>
          thisRelease.startNode(config, {
            ...parts,
            ...(openEngine && { openEngine: (options) => opened.promise.then(() => openEngine(options)) }),
          }),
      };
      cluster.node('n3').start();
      cluster.program = thisRelease;
    }
    for (const node of wiped) node.start();
    await cluster.advance(10_000);
    opened.resolve();
    await cluster.kill('n1', 'n2');
    for (const node of wiped) node.configure({ buckets: undefined });
    await cluster.start('n1', 'n2');
    expect(uidsOf(cluster)).toEqual(uids);
  },
);

test('a lone founder that has founded again and created a bucket cannot ignore --join', async () => {
  const cluster = await SimulatedCluster.start({ nodes: 1 });
  await cluster.change('n1', { add: ['n2', 'n3'] });
  const n1 = cluster.node('n1');
  await cluster.kill('n2', 'n3');
  await cluster.wipe('n1');
  await cluster.start('n1');
  await n1.admin.createBucket({ name: 'orders' });
  await cluster.kill('n1');
  await cluster.start('n2', 'n3');
  cluster.nodes.shift();
  const joiner = cluster.addMachine('n1', {
    join: [{ host: 'n2', peer_port: 7500 }],
    storage: { path: '/simulated/n1' },
    initial_cluster_state: 'existing',
  });
  joiner.start();
  joiner.disk.restore(n1.disk.copy(), { keepsMarks: true });
  await cluster.eventually(() =>
    expect(joiner.process.failures.join()).toContain('belongs to another cluster'),
  );
});

test('a founding keeps the UID that a voter accepted before the proposer crashed', async () => {
  const cluster = new SimulatedCluster();
  const voteOfN2 = () =>
    new TextDecoder().decode(cluster.node('n2').disk.durableNow(Buffer.from('\0founding-votes')));
  for (const node of cluster.nodes) node.start();
  while (!voteOfN2().includes('clusterUid') && cluster.nowMs < 2_000) await cluster.advance(0.1);
  const vote = voteOfN2();
  await cluster.kill(...cluster.ids);
  await cluster.start('n2', 'n3');
  expect(vote).toContain(identityOf(cluster, 'n3').foundingRecord?.clusterUid);
});

test.for(['quorum', 'one'] as const)(
  'two wiped replicas never report a key as absent at the level %s',
  async (level) => {
    const cluster = await SimulatedCluster.start({ nodes: 5 });
    await cluster.put('n1', 'key', 'value', at('all'));
    const [survivor, ...wiped] = cluster.holders('key') as [string, string, string];
    await cluster.kill(survivor);
    await cluster.wipe(...wiped);
    await cluster.start(...wiped);
    await cluster.advance(20_000);
    for (const { id } of cluster.running) await expect(cluster.get(id, 'key', at(level))).rejects.toThrow();
    const { keyValue } = cluster.node(wiped[0] as string);
    await expect(
      collect(keyValue.scan({ range: { prefix: Buffer.from('key') }, ...at(level) })),
    ).rejects.toThrow();
    await cluster.start(survivor);
    for (const id of wiped)
      expect(await cluster.eventually(() => cluster.get(id, 'key', at(level)))).toEqual(['value']);
  },
);

test('neither a founding nor a plan puts the nodes of one host in different zones', async () => {
  const second = { id: 'n2', host: 'n1', client_port: 7401, peer_port: 7501, http_port: 7601 };
  const cluster = new SimulatedCluster({ nodes: 1, ...byDefault });
  const n1 = cluster.node('n1');
  n1.configure({ members: [{ id: 'n1', host: 'n1' }, second] });
  n1.start();
  await cluster.advance(10_000);
  await expect(n1.init()).rejects.toThrow('n1, n2 share the host n1');

  await cluster.kill('n1');
  n1.configure({ members: [{ id: 'n1', host: 'n1' }] });
  n1.start();
  await cluster.eventually(() => n1.init());
  await cluster.start('n1');
  cluster.addMachine('n2', { join: [{ host: 'n1' }], members: [second] }).start();
  await cluster.eventually(() =>
    expect(n1.admin.planChange({ add: ['n2'] })).rejects.toThrow('n1, n2 share the host n1'),
  );
});
