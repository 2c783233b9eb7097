/** A cluster that a quorum has founded is complete, whether or not its other members ever start. */

import { expect, test } from 'vitest';
import { backupRequest } from '../../../src/backup/cluster-facts.ts';
import { recoveredNumber } from '../../../src/reconfiguration/core/recovered-map.ts';
import { previousRelease, releaseCommits } from '../../../tools/releases.ts';
import { exportedValues } from '../../support/exported-values.ts';
import { clusterId } from '../world/node-config.ts';
import { releasedProgram, thisRelease } from '../world/node-program.ts';
import { at, collect, keyOf, ttl } from './harness/requests.ts';
import { locks } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

async function founded(founders: string[], options: ClusterOptions = {}): Promise<SimulatedCluster> {
  const cluster = new SimulatedCluster(options);
  await cluster.start(...founders);
  return cluster;
}

test('touches, linearizable keys, new buckets and backups work without the third founder', async () => {
  const cluster = await founded(['n1', 'n2'], { buckets: [locks] });
  const { keyValue, admin, exports } = cluster.node('n1');
  const { dot } = await cluster.put('n1', 'k', 'v');
  await keyValue.touch({ key: keyOf('k'), ...ttl(600) });
  expect((await keyValue.get({ key: keyOf('k') })).versions[0]?.dot).toEqual(dot);
  await cluster.eventually(() => cluster.put('n2', 'locks:k', 'ann'));
  await admin.createBucket({ name: 'orders' });
  for (const bucket of ['default', 'locks']) {
    const pages = await collect(exports.export(backupRequest(bucket, {})));
    expect(Object.keys(exportedValues(pages))).toEqual(['k']);
  }

  await cluster.start('n3');
  await cluster.until(() => cluster.node('n3').server.parts.layout.map.deciders.length === 3);
  await cluster.kill('n1');
  expect(await cluster.eventually(() => cluster.get('n3', 'locks:k'))).toEqual(['ann']);
  await cluster.node('n3').admin.createBucket({ name: 'more' });
});

test('a late founder is not strictly ready until it can vote on linearizable keys', async () => {
  const cluster = await founded(['n1', 'n2', 'n3'], { nodes: 4, buckets: [locks] });
  await cluster.eventually(() => cluster.put('n1', 'locks:k', 'v'));
  const held = cluster.hold(({ call }) => call.$case === 'voteOnMap');
  const n4 = cluster.node('n4');
  n4.start();
  await cluster.advance(20_000);
  expect(n4.alarms).toContain('cannot vote on linearizable keys yet');
  expect(n4.server.readiness('strict').kind).not.toBe('ready');
  held.release();
  await cluster.until(() => n4.server.readiness('strict').kind === 'ready');
  await cluster.kill('n1');
  expect(await cluster.eventually(() => cluster.get('n4', 'locks:k'))).toEqual(['v']);
});

test("a late founder's second disk doesn't hide a write from a founder that never met the first", async () => {
  const cluster = await founded(['n1', 'n2']);
  await cluster.kill('n1');
  await cluster.start('n3');
  // A quorum write would wait for n1, which may know an earlier disk of n3.
  await cluster.put('n3', 'k', 'v', at('one'));
  await cluster.until(() => cluster.holders('k').includes('n2'));
  await cluster.kill('n2');
  await cluster.wipe('n3');
  await cluster.start('n1', 'n3');
  await cluster.advance(2_000);
  for (const via of ['n1', 'n3']) await expect(cluster.get(via, 'k')).rejects.toThrow('1 of 2 required');
  expect(cluster.node('n3').alarms).toContain('start or replace n2');
  await cluster.start('n2');
  expect(await cluster.get('n1', 'k')).toEqual(['v']);
});

test("a late founder's second disk doesn't hide a write that it shared with another late founder", async () => {
  const cluster = await founded(['n1', 'n2', 'n3'], { nodes: 5 });
  let key = 'k';
  while (!(await cluster.replicas(key)).join().match(/^n[12],n4,n5$/)) key += 'k';
  await cluster.kill('n1', 'n2');
  await cluster.start('n4', 'n5');
  await cluster.put('n4', key, 'v', at('one'));
  await cluster.until(() => cluster.holders(key).includes('n5'));
  await cluster.kill('n3', 'n5');
  await cluster.wipe('n4');
  await cluster.start('n1', 'n2', 'n4');
  await cluster.advance(2_000);
  await expect(cluster.get('n1', key)).rejects.toThrow('1 of 2 required');
  await cluster.start('n5');
  expect(await cluster.get('n1', key)).toEqual(['v']);
});

test('a founder that has died can be replaced after a late one has arrived', { tags: 'slow' }, async () => {
  const cluster = await founded(['n1', 'n2']);
  await cluster.put('n1', 'k', 'v');
  await cluster.kill('n2');
  await cluster.start('n3');
  await cluster.change('n1', { replace: [{ oldId: 'n2', newId: 'n4' }], lost: ['n2'] });
  await cluster.kill('n1');
  expect(await cluster.get('n3', 'k')).toEqual(['v']);
});

test('absent founders can be removed', { tags: 'slow' }, async () => {
  const cluster = await founded(['n1', 'n2', 'n3'], { nodes: 5 });
  await cluster.eventually(() => cluster.put('n1', 'k', 'v', at('one')));
  await cluster.change('n1', { remove: ['n4', 'n5'], lost: ['n4', 'n5'] });
  expect(await cluster.get('n2', 'k', at('all'))).toEqual(['v']);
});

test('an absent founder can be replaced', { tags: 'slow' }, async () => {
  const cluster = await founded(['n1', 'n2'], { buckets: [locks] });
  await cluster.eventually(() => cluster.put('n1', 'locks:k', 'v'));
  await cluster.change('n1', { replace: [{ oldId: 'n3', newId: 'n4' }], lost: ['n3'] });
  await cluster.kill('n2');
  expect(await cluster.eventually(() => cluster.get('n4', 'locks:k'))).toEqual(['v']);
});

test('the first change needs every member again once a founder has lost its store', async () => {
  const cluster = await founded(['n1', 'n2']);
  await cluster.wipe('n2');
  await cluster.start('n2');
  const create = () => cluster.node('n1').admin.createBucket({ name: 'orders' });
  await expect(create()).rejects.toThrow('n3 is down, and the first change requires its vote');
  await cluster.start('n3');
  await create();
});

test('a plan cannot declare a founder lost if only it remembers the maps that the founders chose', async () => {
  const cluster = await SimulatedCluster.start();
  await cluster.kill('n3');
  await cluster.node('n1').admin.createBucket({ name: 'orders' });
  await cluster.kill('n1');
  await cluster.wipe('n2');
  await cluster.start('n3');
  await cluster.start('n2');
  const change = { replace: [{ oldId: 'n1', newId: 'n4' }], lost: ['n1'] };
  await expect(cluster.change('n3', change)).rejects.toThrow('kindred cluster recover');

  const { admin } = cluster.node('n3');
  await admin.recoverCluster({ lost: ['n1'], confirm: clusterId });
  await admin.applyChange({ planId: (await admin.planChange(change)).plan?.id ?? '' });
  await cluster.changeFinished();
  expect(cluster.node('n4').process.mapVersion).toBeGreaterThan(recoveredNumber(1));
});

test('a region that has founded the cluster alone changes it alone, and the others cannot', async () => {
  const buckets = [{ name: 'default', copies: { eu: 2, us: 3 } }];
  const settings = { anti_entropy: { sync_empty_store: false } };
  const cluster = await founded(['eu1', 'eu2'], { regions: { eu: 2, us: 3 }, buckets, settings });
  await cluster.start('us');
  await cluster.cut('eu');
  await cluster.node('eu1').admin.createBucket({ name: 'orders' });
  await expect(cluster.node('us1').admin.createBucket({ name: 'other' })).rejects.toThrow('eu1 is down');
  // The majority must not deny a bucket that the founders may have created.
  await expect(cluster.get('us1', 'orders:k')).rejects.toThrow('UNAVAILABLE');
  const change = { removeRegions: ['eu'], regionsLost: true, confirm: clusterId };
  await expect(cluster.node('us1').admin.planChange(change)).rejects.toThrow('kindred cluster recover');
});

test('a late founder of the previous release is told to upgrade, and then joins', {
  tags: 'slow',
}, async () => {
  const cluster = await founded(['n1', 'n2'], { buckets: [locks] });
  await cluster.eventually(() => cluster.put('n1', 'locks:k', 'v'));
  cluster.program = await releasedProgram(releaseCommits[previousRelease]);
  await cluster.start('n3');
  expect(String(cluster.node('n3').process.failures)).toContain('with the release of the other members');
  cluster.program = thisRelease;
  await cluster.start('n3');
  expect(await cluster.eventually(() => cluster.get('n3', 'locks:k'))).toEqual(['v']);
});
