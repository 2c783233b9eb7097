import { expect, test } from 'vitest';
import { ReconfiguringCluster } from '../../../test/support/clusters/reconfiguring-cluster.ts';
import { nodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { ReplicaError_Kind } from '../../gen/kindred/peer/v1/peer.ts';
import { replicaError } from '../../peer-link/peer-calls.ts';
import type { Rejection } from '../core/rejection.ts';
import type { DecidedMap, RecoveredCluster } from './administration.ts';

/** Starts a cluster at map 2. */
async function start(ids: string): Promise<ReconfiguringCluster> {
  const cluster = await ReconfiguringCluster.of(ids);
  expect(await addBucket(cluster, 'n1', 'first')).toMatchObject({ kind: 'decided' });
  return cluster;
}

function addBucket(cluster: ReconfiguringCluster, at: string, name: string): Promise<DecidedMap | Rejection> {
  const { layout, reconfiguration } = cluster.member(at);
  const bucket = { ...(layout.buckets.get('default') as Bucket), name };
  return cluster.outcomeOf(reconfiguration.administration.createBucket(bucket));
}

function recover(
  cluster: ReconfiguringCluster,
  at: string,
  lost: string,
  confirm = 'blue',
): Promise<RecoveredCluster | Rejection> {
  const { administration } = cluster.member(at).reconfiguration;
  const nodes = lost.split(' ').filter(Boolean).map(nodeId);
  return cluster.outcomeOf(administration.recover({ lost: nodes, confirm }));
}

function setUp(cluster: ReconfiguringCluster, ids: string, isUp: boolean): void {
  for (const id of ids.split(' ')) cluster.member(id).isUp = isUp;
}

test('a survivor recovers the cluster, and a returning node learns that its store is lost', async () => {
  const cluster = await start('n1 n2 n3');
  setUp(cluster, 'n1 n2', false);
  expect(await addBucket(cluster, 'n3', 'second')).toMatchObject({ cause: 'unreachable' });
  const recovered = await recover(cluster, 'n3', 'n1 n2');
  const { replicaId: store } = cluster.member('n3').identity;
  const lost = ['n1', 'n2'].map((id) => cluster.member(id).identity.replicaId).sort((a, b) => a - b);
  expect(recovered).toMatchObject({
    map: { number: 3_000_000, deciders: [{ node: 'n3', store }], lost },
    left: { copies: 3, partitions: 64, one: 64, none: 0 },
  });
  expect(await addBucket(cluster, 'n3', 'second')).toMatchObject({ map: { number: 3_000_001 } });
  setUp(cluster, 'n1', true);
  await cluster.pass(10_000);
  expect(cluster.member('n1').layout.map.lost).toEqual(lost);
});

test('rejects an invalid or unnecessary recovery with advice', async () => {
  const cluster = await start('n1 n2 n3 n4');
  const rejection = async (lost: string, confirm?: string): Promise<string> => {
    const outcome = await recover(cluster, 'n4', lost, confirm);
    return outcome.kind === 'rejected' ? outcome.reason : '';
  };
  expect(await rejection('', '')).toContain('add --confirm blue');
  expect(await rejection('', 'green')).toContain('not green; check that you are connected');
  expect(await rejection('')).toContain('there is nothing to recover');
  setUp(cluster, 'n1', false);
  expect(await rejection('n1')).toContain('kindred cluster plan --replace n1=NEW --lost n1');
  setUp(cluster, 'n2', false);
  expect(await rejection('n1 n9')).toBe('n9 is not a member; the members are n1, n2, n3, n4');
  expect(await rejection('n1 n4')).toContain('n4 is serving this request');
  expect(await rejection('n1 n3')).toContain('n3 is up');
  expect(await rejection('n1')).toBe('n2 is unreachable; start it, or add it to --lost');
});

test('a node that responds to a probe cannot be declared lost, even if it appears to be down', async () => {
  const cluster = await start('n1 n2 n3');
  setUp(cluster, 'n1 n2', false);
  cluster.member('n2').responses = true;
  expect(await recover(cluster, 'n3', 'n1 n2')).toMatchObject({
    reason: 'n2 is up, so it cannot be declared lost; leave it out, or stop it first',
  });
  expect(cluster.member('n3').layout.version).toBe(2);
});

test('a removed node cannot run a recovery', async () => {
  const cluster = await start('n1 n2 n3 n4');
  const { administration } = cluster.member('n4').reconfiguration;
  const plan = await administration.plan({ remove: [nodeId('n4')] });
  await cluster.outcomeOf(administration.apply(plan.kind === 'planned' ? plan.id : ''));
  await cluster.pass(10_000);
  expect(await recover(cluster, 'n4', '')).toMatchObject({
    reason: 'n4 is no longer a member; send the request to another node',
  });
});

test('recovers without lost nodes if the voters have lost only their disks', async () => {
  const cluster = await start('n1 n2 n3');
  await cluster.start('n1');
  await cluster.start('n2');
  expect(await recover(cluster, 'n3', '')).toMatchObject({ kind: 'recovered', map: { lost: [] } });
  await cluster.pass(5_000);
  expect(cluster.member('n1').layout.map.deciders).toHaveLength(3);
  expect(await addBucket(cluster, 'n1', 'second')).toMatchObject({ kind: 'decided' });
});

test('two concurrent recoveries produce the same map', async () => {
  const cluster = await start('n1 n2 n3 n4 n5');
  setUp(cluster, 'n1 n2 n3', false);
  const outcomes = await Promise.all(['n4', 'n5'].map((at) => recover(cluster, at, 'n1 n2 n3')));
  expect(outcomes).toMatchObject([{ kind: 'recovered' }, { kind: 'recovered' }]);
  expect(cluster.member('n4').layout.map).toEqual(cluster.member('n5').layout.map);
});

test('an unfinished recovery does not block ordinary changes, and the next recovery uses another version', async () => {
  const cluster = await start('n1 n2 n3 n4 n5');
  setUp(cluster, 'n1 n2 n3', false);
  failAtAccept(cluster, 'n5');
  expect(await recover(cluster, 'n4', 'n1 n2 n3')).toMatchObject({
    cause: 'unreachable',
    reason: expect.stringContaining('n5 rejected the request: the disk is full. It may still take effect'),
  });
  setUp(cluster, 'n1 n2 n3', true);
  expect(await addBucket(cluster, 'n4', 'second')).toMatchObject({ map: { number: 3 } });
  setUp(cluster, 'n1 n2 n3 n5', false);
  expect(await recover(cluster, 'n4', 'n1 n2 n3 n5')).toMatchObject({ map: { number: 4_000_000 } });
});

test('a recovery does not undo a map that the voters chose while it was waiting for a vote', async () => {
  const cluster = await start('n1 n2 n3 n4 n5');
  setUp(cluster, 'n1 n2 n3', false);
  const { calls } = cluster.member('n5').reconfiguration;
  const { voteOnMap } = calls;
  const slow = Promise.withResolvers<void>();
  let hasAccepted = false;
  const voteSlowly: typeof voteOnMap = async (call, context) => {
    const vote = await voteOnMap(call, context);
    if (call.number < 1_000_000 || call.map === '') return vote;
    hasAccepted = true;
    await slow.promise;
    return vote;
  };
  Object.assign(calls, { voteOnMap: voteSlowly });
  const { administration } = cluster.member('n4').reconfiguration;
  const recovering = administration.recover({ lost: ['n1', 'n2', 'n3'].map(nodeId), confirm: 'blue' });
  await cluster.settle();
  expect(hasAccepted).toBe(true);
  setUp(cluster, 'n1 n2 n3', true);
  expect(await addBucket(cluster, 'n1', 'second')).toMatchObject({ map: { number: 3 } });
  slow.resolve();
  expect(await cluster.outcomeOf(recovering)).toMatchObject({
    kind: 'rejected',
    reason: expect.stringContaining('another change was decided first'),
  });
  await cluster.pass(5_000);
  expect(['n1', 'n4', 'n5'].map((id) => cluster.member(id).layout.version)).toEqual([3, 3, 3]);
});

test('voters reject an earlier recovery that declares a live node lost', async () => {
  const cluster = await start('n1 n2 n3 n4 n5');
  setUp(cluster, 'n1 n2 n3', false);
  failAtAccept(cluster, 'n5');
  await recover(cluster, 'n4', 'n1 n2 n3');
  setUp(cluster, 'n1', true);
  setUp(cluster, 'n5', false);
  // n4 has accepted the first recovery, which may have been chosen.
  expect(await recover(cluster, 'n4', 'n2 n3 n5')).toMatchObject({
    reason: expect.stringContaining('n1 is up, but the recovery declares it lost; stop it first'),
  });
});

/** Makes a member grant promises but fail to accept a map. */
function failAtAccept(cluster: ReconfiguringCluster, id: string): void {
  const { calls } = cluster.member(id).reconfiguration;
  const { voteOnMap } = calls;
  Object.assign(calls, {
    voteOnMap: (...[call, context]: Parameters<typeof voteOnMap>) =>
      call.map === ''
        ? voteOnMap(call, context)
        : replicaError(ReplicaError_Kind.KIND_STORAGE_FAILED, 'the disk is full'),
  });
}

test('a change continues if the only node is lost while it is being replaced', async () => {
  const cluster = await ReconfiguringCluster.of('n1');
  await cluster.join('n2');
  const { administration } = cluster.member('n1').reconfiguration;
  cluster.member('n2').isDone = false;
  const plan = await administration.plan({ replace: [[nodeId('n1'), nodeId('n2')]] });
  await cluster.outcomeOf(administration.apply(plan.kind === 'planned' ? plan.id : plan.reason));
  cluster.member('n1').isUp = false;
  cluster.member('n2').isDone = true;
  expect(await recover(cluster, 'n2', 'n1')).toMatchObject({ kind: 'recovered' });
  await cluster.pass(60_000);
  expect(cluster.member('n2').steps.at(-1)).toBe('settled');
});

/** Starts a cluster whose region `us` stores a bucket and is down. */
async function startWithoutUs(): Promise<ReconfiguringCluster> {
  const cluster = await ReconfiguringCluster.of('e1 e2 e3 u4 u5');
  const { layout, reconfiguration } = cluster.member('e1');
  const bucket = { ...(layout.buckets.get('default') as Bucket), name: 'carts', copies: { eu: 2, us: 1 } };
  await cluster.outcomeOf(reconfiguration.administration.createBucket(bucket));
  setUp(cluster, 'u4 u5', false);
  return cluster;
}

const us = ['u4', 'u5'].map(nodeId);

test('giving up a region needs a confirmation, even if its members are listed one by one', async () => {
  const cluster = await startWithoutUs();
  const { administration } = cluster.member('e1').reconfiguration;
  await cluster.join('u6');
  const [u4, u6] = [nodeId('u4'), nodeId('u6')];
  for (const wish of [
    { removeRegions: ['us'], regionsLost: true },
    { removeRegions: ['us'], lost: us },
    { remove: us, add: [u6], lost: us },
  ]) {
    expect(await administration.plan(wish)).toMatchObject({
      reason: expect.stringContaining('--confirm blue'),
    });
    expect(await administration.plan({ ...wish, confirm: 'blue' })).toMatchObject({ kind: 'planned' });
  }
  expect(await administration.plan({ remove: [u4], lost: [u4] })).toMatchObject({ kind: 'planned' });
});

test('a plan that gives up a region is not applied if the region has come back', async () => {
  const cluster = await startWithoutUs();
  const { administration } = cluster.member('e1').reconfiguration;
  const plan = await administration.plan({ removeRegions: ['us'], regionsLost: true, confirm: 'blue' });
  setUp(cluster, 'u4 u5', true);
  expect(await cluster.outcomeOf(administration.apply(plan.kind === 'planned' ? plan.id : ''))).toMatchObject(
    {
      reason: expect.stringContaining('u4 is up'),
    },
  );
});
