/** Storage format upgrades in clusters where only some nodes can read the new format. */

import { beforeEach, expect, test } from 'vitest';
import { linearizableFormat, newestFormat, touchesFormat } from '../../../src/core/format-numbers.ts';
import { nodeId } from '../../../src/core/identity.ts';
import { WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { warningsOf } from '../../../src/node/node-warnings.ts';
import { bank, check, put as putting } from '../../support/transaction-parts.ts';
import { type NodeProgram, thisRelease } from '../world/node-program.ts';
import { releaseWith, startUpgraded } from './harness/releases.ts';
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

/** Gives each node a store in this format, without letting it meet the others. */
async function prepareStores(format: number, ...ids: readonly string[]): Promise<void> {
  for (const id of ids) {
    await start(releaseWith(1), id);
    if (format > 1) await cluster.wait(partsOf(id).store.identity.raiseFormat(format));
    await cluster.stop(id);
  }
  cluster.program = thisRelease;
}

const partsOf = (id: string) => cluster.node(id).server.parts;
const storeFormats = () => cluster.running.map(({ id }) => partsOf(id).store.identity.format);
const allWrite = (format: number) =>
  cluster.until(() => cluster.running.every(({ id }) => partsOf(id).store.identity.writtenFormat === format));

test.each([1, 3])('a cluster of %i adopts a format that all nodes support, and writes it', async (nodes) => {
  cluster = await SimulatedCluster.start({ nodes, program: releaseWith(2) });
  await allWrite(2);
  expect(storeFormats()).toEqual(Array(nodes).fill(2));
});

test('a node that adopts the format of a peer disconnects from peers that cannot read it', async () => {
  await prepareStores(2, 'n3');
  await start(releaseWith(1), 'n2');
  await start(releaseWith(2), 'n1');
  cluster.node('n3').start();
  await cluster.until(() => partsOf('n1').store.identity.format === 2);
  await cluster.until(
    () => !partsOf('n1').peers.isUp(nodeId('n2')) && !partsOf('n2').peers.isUp(nodeId('n1')),
  );
});

test('the compaction format is adopted only after the last member limited to format 3 is upgraded', async () => {
  await prepareStores(3, ...cluster.ids);
  await start(releaseWith(3), 'n3');
  await start(thisRelease, 'n1');
  await start(thisRelease, 'n2');
  partsOf('n1').version.want('closedEpochs');
  await cluster.stop('n3');
  expect(storeFormats()).toEqual([3, 3]);

  await start(thisRelease, 'n3');
  await allWrite(4);
});

test('grouped keys are rejected until the last member limited to format 7 is upgraded', async () => {
  const key = { group: Buffer.from('g'), groupKey: Buffer.from('k') };
  const put = () => cluster.node('n1').keyValue.put({ key, value: {} });
  await start(releaseWith(7), 'n3');
  await start(thisRelease, 'n1');
  await start(thisRelease, 'n2');
  await expect(put()).rejects.toThrow('n3 runs an older release');
  expect(Math.max(...storeFormats())).toBeLessThan(8);
  expect(warningsOf(partsOf('n2'))).toEqual([{ kind: 'older-release', subject: 'n3' }]);

  await cluster.stop('n3');
  await start(thisRelease, 'n3');
  await cluster.eventually(put);
  expect(storeFormats()).toEqual([8, 8, 8]);
});

test('two founders of a cluster with regions write the newest format without waiting for the third', async () => {
  for (const node of cluster.nodes) node.configure(withRegions);
  await cluster.start('n1', 'n2');
  await allWrite(newestFormat);
});

test('empty nodes that are restarted with regions by mistake report no newer format', async () => {
  await prepareStores(1, ...cluster.ids);
  for (const node of cluster.nodes) node.configure(withRegions);
  for (const node of cluster.select('n1', 'n2')) node.start();
  await cluster.advance(5_000);
  // The nodes don't serve while they wait for n3, so restart them without regions to see their formats.
  await cluster.kill('n1', 'n2');
  for (const node of cluster.nodes) node.configure({ members });
  await cluster.start(...cluster.ids);
  expect(storeFormats()).toEqual([1, 1, 1]);
});

test('an empty node that was once started with regions by mistake does not upgrade the cluster', async () => {
  const n3 = cluster.node('n3');
  await start(releaseWith(8), 'n2');
  await start(thisRelease, 'n1');
  n3.configure(withRegions);
  n3.start();
  await cluster.until(() => n3.errorLog.join().includes('configurations differ'));

  n3.configure({ members });
  await cluster.restart('n3');
  expect(storeFormats()).not.toContain(10);
});

const count = (via: string) =>
  cluster.node(via).keyValue.update({ key: keyOf('likes'), changes: increment() });

/** Expects that a node treats all members as current, including those that are down. */
function expectNoOlderMember(id: string): void {
  expect(partsOf(id).version.has('currentWriteRules')).toBe(true);
  expect(partsOf(id).peers.offeredMicros).toBeDefined();
}

test('a new cluster accepts counters and groups before its third member has ever started', async () => {
  await cluster.start('n1', 'n2');
  await count('n1');
  await cluster
    .node('n2')
    .keyValue.put({ key: { group: Buffer.from('g'), groupKey: Buffer.from('k') }, value: {} });
  expectNoOlderMember('n1');

  expect(storeFormats()).toEqual([newestFormat, newestFormat]);
  await cluster.start('n3');
  await allWrite(touchesFormat);
  expect(await cluster.get('n3', 'likes', at('all'))).toEqual(['1']);
});

test('a new cluster has every feature after a restart during which a member stayed down', {
  tags: 'slow',
}, async () => {
  cluster = await SimulatedCluster.start({ buckets: [locks] });
  await cluster.stop(...cluster.ids);
  await cluster.start('n1', 'n2');
  expectNoOlderMember('n1');
  const { admin, keyValue, access } = cluster.node('n1');
  await access.changeAccess({ changes: [{ change: { $case: 'role', value: { name: 'idle' } } }] });
  const mutations = ['locks:a', 'locks:b'].map(
    (key) => ({ op: { $case: 'put', value: { key: keyOf(key), value: {} } } }) as const,
  );
  await cluster.eventually(() => keyValue.transact({ mutations }));
  await admin.deleteBucket({ name: 'locks' });
});

test('an upgraded cluster waits for a member that is down, even after all its disks were replaced', {
  tags: 'slow',
}, async () => {
  await start(releaseWith(1), ...cluster.ids);
  cluster.program = thisRelease;
  for (const id of cluster.ids) {
    await cluster.wipe(id);
    await cluster.start(id);
    await cluster.until(() =>
      cluster.ids.every((other) => other === id || partsOf(id).version.releaseOf(other)),
    );
    await cluster.advance(1_000);
  }
  await cluster.stop(...cluster.ids);
  await cluster.start('n1', 'n2');
  await expect(count('n1')).rejects.toMatchObject({
    message: expect.stringMatching(/^FAILED_PRECONDITION: .*n3 is not up/),
    detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED },
  });
  expect(storeFormats()).toEqual([1, 1]);
  // The nodes remember that n3 was upgraded.
  expectNoOlderMember('n1');
  const { topology } = await cluster.node('n1').topology.getTopology({});
  expect(topology?.nodes.map(({ version }) => version)).not.toContain('');
});

test('checks need no new storage format, so they work while a member of an upgraded cluster is down', async () => {
  cluster = await startUpgraded({ buckets: [bank] }, linearizableFormat);
  const { keyValue } = cluster.node('n1');
  await cluster.put('n1', 'bank:a', 'x');
  await cluster.kill('n3');
  await cluster.advance(10_000);
  await expect(keyValue.transact({ mutations: [putting('a', '')] })).rejects.toThrow('FAILED_PRECONDITION');
  expect((await keyValue.transact({ checks: [check('a', 'present')] })).applied).toBe(true);
});

test('a touch copies while a member is down, and retries are still recognized after it has switched the format', async () => {
  cluster = await startUpgraded({ buckets: [locks] }, linearizableFormat);
  const { keyValue } = cluster.node('n1');
  const options = { requestId: Buffer.alloc(16, 1), retry: true };
  const writeAll = async () => [
    await cluster.put('n1', 'plain', 'v', { ...ttl(600), options }),
    await cluster.put('n1', 'locks:k', 'v', { ...ttl(600), options }),
    await keyValue.update({ key: keyOf('likes'), changes: increment(), ttl: { seconds: 600 }, options }),
  ];
  const dotAfterTouch = async () => {
    await keyValue.touch({ key: keyOf('k'), ...ttl(600) });
    return (await keyValue.get({ key: keyOf('k') })).versions[0]?.dot;
  };
  await writeAll();
  const { dot } = await cluster.put('n1', 'k', 'v');
  await cluster.stop('n3');
  const copy = await dotAfterTouch();
  expect(copy).not.toEqual(dot);
  expect(warningsOf(partsOf('n1'))).toEqual([{ kind: 'upgrade-waits', subject: 'n3' }]);
  await cluster.start('n3');
  await cluster.advance(5_000);
  expect(warningsOf(partsOf('n1'))).toEqual([]);
  expect(storeFormats()).not.toContain(touchesFormat);

  expect(await dotAfterTouch()).toEqual(copy);
  await allWrite(touchesFormat);
  expect((await writeAll()).map(({ report }) => report?.replayed)).toEqual([true, true, true]);
});
