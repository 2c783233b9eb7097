import { expect, test } from 'vitest';
import { ReconfiguringCluster } from '../../../test/support/clusters/reconfiguring-cluster.ts';
import { nodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { ReplicaError_Kind } from '../../gen/kindred/peer/v1/peer.ts';
import { replicaError } from '../../peer-link/peer-calls.ts';
import type { DecidedMap, RecoveredCluster, Rejection } from './administration.ts';

/** Members that have map 2. */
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

test('a survivor recovers the cluster, and a lost node that comes back finds its store lost', async () => {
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

test('what is no case for a recovery is refused, and the refusal says what to do', async () => {
  const cluster = await start('n1 n2 n3 n4');
  const rejection = async (lost: string, confirm?: string): Promise<string> => {
    const outcome = await recover(cluster, 'n4', lost, confirm);
    return outcome.kind === 'refused' ? outcome.reason : '';
  };
  expect(await rejection('', 'green')).toContain('add --confirm blue');
  expect(await rejection('')).toContain('there is nothing to recover');
  setUp(cluster, 'n1', false);
  expect(await rejection('n1')).toContain('kindred cluster plan --replace n1=<new node> --lost n1');
  setUp(cluster, 'n2', false);
  expect(await rejection('n1 n9')).toBe('n9 is no member: members are n1, n2, n3, n4');
  expect(await rejection('n1 n4')).toContain('n4 is the node that you ask');
  expect(await rejection('n1 n3')).toContain('n3 is up');
  expect(await rejection('n1')).toBe('n2 cannot be reached: start it, or name it with --lost as well');
  cluster.member('n3').release = { softwareVersion: '0.1.0', newestStorageFormat: 3 };
  expect(await rejection('n1 n2')).toContain(
    'n3 runs 0.1.0, which cannot recover a cluster: upgrade it first',
  );
});

test('a node that answers is not lost, although nothing was heard of it lately', async () => {
  const cluster = await start('n1 n2 n3');
  setUp(cluster, 'n1 n2', false);
  cluster.member('n2').responses = true;
  expect(await recover(cluster, 'n3', 'n1 n2')).toMatchObject({
    reason: 'n2 is up, so it is not lost: leave it out, or stop it first',
  });
  expect(cluster.member('n3').layout.version).toBe(2);
});

test('a node that was removed recovers nothing', async () => {
  const cluster = await start('n1 n2 n3 n4');
  const { administration } = cluster.member('n4').reconfiguration;
  const plan = await administration.plan({ remove: [nodeId('n4')] });
  await cluster.outcomeOf(administration.apply(plan.kind === 'planned' ? plan.id : ''));
  await cluster.pass(10_000);
  expect(await recover(cluster, 'n4', '')).toMatchObject({
    reason: 'n4 is no member any more: ask another node',
  });
});

test('deciders that have lost only their disks need nobody to be given up', async () => {
  const cluster = await start('n1 n2 n3');
  await cluster.start('n1');
  await cluster.start('n2');
  expect(await recover(cluster, 'n3', '')).toMatchObject({ kind: 'recovered', map: { lost: [] } });
  await cluster.pass(5_000);
  expect(cluster.member('n1').layout.map.deciders).toHaveLength(3);
  expect(await addBucket(cluster, 'n1', 'second')).toMatchObject({ kind: 'decided' });
});

test('two operators who recover the cluster at the same time get one map', async () => {
  const cluster = await start('n1 n2 n3 n4 n5');
  setUp(cluster, 'n1 n2 n3', false);
  const outcomes = await Promise.all(['n4', 'n5'].map((at) => recover(cluster, at, 'n1 n2 n3')));
  expect(outcomes).toMatchObject([{ kind: 'recovered' }, { kind: 'recovered' }]);
  expect(cluster.member('n4').layout.map).toEqual(cluster.member('n5').layout.map);
});

test('a recovery that was not completed stops no ordinary change, and the next one has another number', async () => {
  const cluster = await start('n1 n2 n3 n4 n5');
  setUp(cluster, 'n1 n2 n3', false);
  failAtAccept(cluster, 'n5');
  expect(await recover(cluster, 'n4', 'n1 n2 n3')).toMatchObject({
    cause: 'unreachable',
    reason: expect.stringContaining('n5 refused: the disk is full. It may still happen'),
  });
  setUp(cluster, 'n1 n2 n3', true);
  expect(await addBucket(cluster, 'n4', 'second')).toMatchObject({ map: { number: 3 } });
  setUp(cluster, 'n1 n2 n3 n5', false);
  expect(await recover(cluster, 'n4', 'n1 n2 n3 n5')).toMatchObject({ map: { number: 4_000_000 } });
});

test('a recovery undoes no map that the deciders have made while it waited for a vote', async () => {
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
    kind: 'refused',
    reason: expect.stringContaining('another change was decided meanwhile'),
  });
  await cluster.pass(5_000);
  expect(['n1', 'n4', 'n5'].map((id) => cluster.member(id).layout.version)).toEqual([3, 3, 3]);
});

test('nobody agrees to a recovery that was begun with a node which lives', async () => {
  const cluster = await start('n1 n2 n3 n4 n5');
  setUp(cluster, 'n1 n2 n3', false);
  failAtAccept(cluster, 'n5');
  await recover(cluster, 'n4', 'n1 n2 n3');
  setUp(cluster, 'n1', true);
  setUp(cluster, 'n5', false);
  // n4 has accepted the first one, which may have been decided.
  expect(await recover(cluster, 'n4', 'n2 n3 n5')).toMatchObject({
    reason: expect.stringContaining('n1 is up, and a recovery declares it lost: stop it first'),
  });
});

/** The member promises to accept a map, and cannot do so any more. */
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

test('a change goes on when the only node was lost while it was being replaced', async () => {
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
