import { expect, test, vi } from 'vitest';
import { ReconfiguringCluster } from '../../../test/support/clusters/reconfiguring-cluster.ts';
import { nodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import type { ClusterAdministration } from './cluster-administration.ts';

const adminOf = (cluster: ReconfiguringCluster, id: string): ClusterAdministration =>
  cluster.member(id).reconfiguration.administration;

function bucketOf(cluster: ReconfiguringCluster, name: string): Bucket {
  return { ...(cluster.member('n1').layout.buckets.get('default') as Bucket), name };
}

/** Holds back a proposer's requests to accept a map, so that another can preempt it. Returns a function that delivers them. */
function delayAccepts(
  cluster: ReconfiguringCluster,
  proposer: string,
  voters: readonly string[],
): () => void {
  const { promise, resolve } = Promise.withResolvers<void>();
  for (const id of voters) {
    const { calls } = cluster.member(id).reconfiguration;
    const { voteOnMap } = calls;
    const voteLate: typeof voteOnMap = async (call, context) => {
      if (context.node === proposer && call.map !== '') await promise;
      return await voteOnMap(call, context);
    };
    Object.assign(calls, { voteOnMap: voteLate });
  }
  return resolve;
}

test('a creation succeeds if an identical one finishes while it waits to retry', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  const bucket = bucketOf(cluster, 'carts');
  const deliverFirst = delayAccepts(cluster, 'n1', ['n2', 'n3']);
  const deliverSecond = delayAccepts(cluster, 'n2', ['n1', 'n3']);
  const first = adminOf(cluster, 'n1').createBucket(bucket);
  await cluster.settle();
  const second = adminOf(cluster, 'n2').createBucket(bucket);
  await cluster.settle();
  deliverFirst();
  await cluster.settle();
  deliverSecond();
  await cluster.settle();
  expect(await cluster.outcomeOf(Promise.all([first, second]))).toMatchObject([
    { kind: 'decided' },
    { kind: 'decided' },
  ]);
});

test('a creation succeeds if another node finishes its proposal and then changes the map again', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  const deliver = delayAccepts(cluster, 'n1', ['n2', 'n3']);
  const creating = adminOf(cluster, 'n1').createBucket(bucketOf(cluster, 'carts'));
  await cluster.settle();
  await cluster.outcomeOf(adminOf(cluster, 'n2').createBucket(bucketOf(cluster, 'users')));
  expect([...cluster.member('n3').layout.buckets.keys()]).toEqual(['carts', 'default', 'users']);
  deliver();
  expect(await cluster.outcomeOf(creating)).toMatchObject({ kind: 'decided' });
});

test('a deletion that another node may have finished is not reported as rejected', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  await cluster.outcomeOf(adminOf(cluster, 'n1').createBucket(bucketOf(cluster, 'carts')));
  const deliver = delayAccepts(cluster, 'n1', ['n2', 'n3']);
  const deleting = adminOf(cluster, 'n1').deleteBucket('carts');
  await cluster.settle();
  await cluster.outcomeOf(adminOf(cluster, 'n2').createBucket(bucketOf(cluster, 'users')));
  expect(cluster.member('n3').layout.buckets.has('carts')).toBe(false);
  deliver();
  expect(await cluster.outcomeOf(deleting)).toMatchObject({ cause: 'unreachable', mayFollow: true });
});

test.for([
  ['a creation', { reason: 'bucket carts already exists' }],
  ['an update', { kind: 'decided' }],
] as const)('%s that has nothing to change waits for a slow member', async ([kind, expected]) => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  const bucket = bucketOf(cluster, 'carts');
  const { identity, layout } = cluster.member('n3');
  const stored = Promise.withResolvers<void>();
  const save = identity.saveClusterMap.bind(identity);
  vi.spyOn(identity, 'saveClusterMap').mockImplementation(async (...map) => {
    await stored.promise;
    await save(...map);
  });
  const first = adminOf(cluster, 'n1').createBucket(bucket);
  await cluster.pass(500);
  const n2 = adminOf(cluster, 'n2');
  const second = kind === 'a creation' ? n2.createBucket(bucket) : n2.updateBucket('carts', {});
  const hadBucket = second.then(() => layout.buckets.has('carts'));
  await cluster.pass(500);
  stored.resolve();
  expect(await cluster.outcomeOf(first)).toMatchObject({ kind: 'decided' });
  expect(await second).toMatchObject(expected);
  expect(await hadBucket).toBe(true);
});

test('a plan that declares a member lost is rejected if the member has come back', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3 n4');
  const admin = adminOf(cluster, 'n1');
  cluster.member('n4').isUp = false;
  const plan = await admin.plan({ remove: [nodeId('n4')], lost: [nodeId('n4')] });
  cluster.member('n4').isUp = true;
  expect(await cluster.outcomeOf(admin.apply(plan.kind === 'planned' ? plan.id : ''))).toMatchObject({
    reason: expect.stringContaining('n4 is up, so it cannot be declared lost'),
  });
  expect(cluster.member('n1').layout.version).toBe(1);
});
