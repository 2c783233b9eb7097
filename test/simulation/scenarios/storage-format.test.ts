/** Storage format upgrades in clusters where only some nodes can read the new format. */

import { beforeEach, expect, test } from 'vitest';
import { baseFormat, newestFormat } from '../../../src/core/format-numbers.ts';
import { nodeId } from '../../../src/core/identity.ts';
import { type Release, releaseCommits } from '../../../tools/releases.ts';
import { type NodeProgram, releasedProgram, thisRelease } from '../world/node-program.ts';
import { releaseWith } from './harness/releases.ts';
import { at, increment, keyOf, ttl } from './harness/requests.ts';
import { locks } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const members = ['n1', 'n2', 'n3'].map((id) => ({ id, host: id }));
const withRegions = { members: members.map((member) => ({ ...member, region: 'eu' })) };
let cluster: SimulatedCluster;

beforeEach(() => {
  cluster = new SimulatedCluster();
});

function start(program: NodeProgram, ...ids: readonly string[]): Promise<void> {
  cluster.program = program;
  return cluster.start(...ids);
}

/** Restarts the nodes with the program, one at a time. */
async function roll(program: NodeProgram, ...ids: readonly string[]): Promise<void> {
  cluster.program = program;
  for (const id of ids) await cluster.restart(id);
  await cluster.advance(5_000);
}

const release = (name: Release) => releasedProgram(releaseCommits[name]);
const partsOf = (id: string) => cluster.node(id).server.parts;
const storeFormats = () => cluster.running.map(({ id }) => partsOf(id).store.identity.format);
const allWrite = (format: number) =>
  cluster.until(() => cluster.running.every(({ id }) => partsOf(id).store.identity.writtenFormat === format));

test.each([1, 3])('a cluster of %i adopts the newest format once every member reads it', async (nodes) => {
  cluster = await SimulatedCluster.start({ nodes, program: releaseWith(baseFormat) });
  await roll(thisRelease, ...cluster.ids.slice(1));
  expect(storeFormats()).toEqual(Array(nodes).fill(baseFormat));
  await roll(thisRelease, 'n1');
  await allWrite(newestFormat);
  expect(storeFormats()).toEqual(Array(nodes).fill(newestFormat));
});

test('a node that adopts the format of a peer disconnects from peers that cannot read it', async () => {
  await start(releaseWith(baseFormat), ...cluster.ids);
  await roll(thisRelease, 'n1', 'n3');
  await cluster.wait(partsOf('n3').store.identity.saveFormat(newestFormat));
  await cluster.kill('n3');
  cluster.node('n3').start();
  await cluster.until(() => partsOf('n1').store.identity.format === newestFormat);
  await cluster.until(
    () => !partsOf('n1').peers.isUp(nodeId('n2')) && !partsOf('n2').peers.isUp(nodeId('n1')),
  );
});

test('two founders of a cluster with regions write the newest format without waiting for the third', async () => {
  for (const node of cluster.nodes) node.configure(withRegions);
  await cluster.start('n1', 'n2');
  await allWrite(newestFormat);
});

const count = (via: string) =>
  cluster.node(via).keyValue.update({ key: keyOf('likes'), changes: increment() });

test('a new cluster accepts counters and groups before its third member has ever started', async () => {
  await cluster.start('n1', 'n2');
  await count('n1');
  await cluster
    .node('n2')
    .keyValue.put({ key: { group: Buffer.from('g'), groupKey: Buffer.from('k') }, value: {} });

  expect(storeFormats()).toEqual([newestFormat, newestFormat]);
  await cluster.start('n3');
  await allWrite(newestFormat);
  expect(await cluster.get('n3', 'likes', at('all'))).toEqual(['1']);
});

test('a new cluster has every feature after a restart during which a member stayed down', {
  tags: 'slow',
}, async () => {
  cluster = await SimulatedCluster.start({ buckets: [locks] });
  await cluster.stop(...cluster.ids);
  await cluster.start('n1', 'n2');
  const { admin, keyValue, access } = cluster.node('n1');
  await access.changeAccess({ changes: [{ change: { $case: 'role', value: { name: 'idle' } } }] });
  const mutations = ['locks:a', 'locks:b'].map(
    (key) => ({ op: { $case: 'put', value: { key: keyOf(key), value: {} } } }) as const,
  );
  await cluster.eventually(() => keyValue.transact({ mutations }));
  await admin.deleteBucket({ name: 'locks' });
});

test('a member that is down delays the newest format, but no feature', async () => {
  await start(releaseWith(baseFormat), ...cluster.ids);
  // The new stores must sync with each other once before two of them form a quorum.
  await cluster.advance(5_000);
  await cluster.stop(...cluster.ids);
  await start(thisRelease, 'n1', 'n2');
  await count('n1');
  const { keyValue, topology } = cluster.node('n1');
  const { dot } = await cluster.put('n1', 'k', 'v');
  await keyValue.touch({ key: keyOf('k'), ...ttl(600) });
  expect((await keyValue.get({ key: keyOf('k') })).versions[0]?.dot).toEqual(dot);
  expect(storeFormats()).toEqual([baseFormat, baseFormat]);
  expect((await topology.getTopology({})).topology?.nodes.map(({ version }) => version)).not.toContain('');

  await cluster.start('n3');
  await allWrite(newestFormat);
});

test('writes that 0.8.0 made in an old format are still recognized as retries', {
  tags: 'slow',
}, async () => {
  await start(await release('0.2.0'), ...cluster.ids);
  await roll(await release('0.8.0'), ...cluster.ids);
  const options = { requestId: Buffer.alloc(16, 1), retry: true };
  const { keyValue } = cluster.node('n1');
  const writeAll = async () => [
    await cluster.put('n1', 'plain', 'v', { ...ttl(600), options }),
    await keyValue.update({ key: keyOf('likes'), changes: increment(), ttl: { seconds: 600 }, options }),
  ];
  await writeAll();
  expect(Math.max(...storeFormats())).toBeLessThan(baseFormat);
  await roll(thisRelease, ...cluster.ids);
  expect((await writeAll()).map(({ report }) => report?.replayed)).toEqual([true, true]);
});

test('an empty node never expels a member that is too old, whether it is up or down', {
  tags: 'slow',
}, async () => {
  await start(await release('0.2.0'), ...cluster.ids);
  await cluster.put('n1', 'k', 'v', at('all'));
  await roll(await release('0.8.0'), 'n1', 'n2');
  await cluster.wipe('n1');
  await start(thisRelease, 'n1');
  expect(String(cluster.node('n1').process.failures)).toContain('n3 runs release 0.1.0');

  await cluster.kill('n1');
  await cluster.stop('n3');
  cluster.node('n1').start();
  await cluster.advance(20_000);
  expect(partsOf('n2').store.identity.format).toBeLessThan(baseFormat);
  await cluster.kill('n1');
  // The node's advice is to start it with 0.8.0, which must not raise the format either.
  await start(await release('0.8.0'), 'n1');
  await start(await release('0.2.0'), 'n3');
  expect(await cluster.eventually(() => cluster.get('n3', 'k', at('all')))).toEqual(['v']);

  await roll(await release('0.8.0'), 'n3');
  await cluster.wipe('n1');
  await start(thisRelease, 'n1');
  expect(await cluster.eventually(() => cluster.get('n1', 'k', at('all')))).toEqual(['v']);
});
