import { expect, test, vi } from 'vitest';
import { ReconfiguringCluster } from '../../test/support/clusters/reconfiguring-cluster.ts';
import { nodeId } from '../core/identity.ts';
import type { Bucket } from '../core/layout/bucket.ts';
import { ReplicaError_Kind } from '../gen/kindred/peer/v1/peer.ts';
import { replicaError } from '../peer-link/peer-calls.ts';
import type { ChangeSpec } from './admin/administration.ts';

const [n1, n2, n4] = ['n1', 'n2', 'n4'].map(nodeId) as [
  ReturnType<typeof nodeId>,
  ReturnType<typeof nodeId>,
  ReturnType<typeof nodeId>,
];

/** Plans and applies a change on one member. */
async function change(cluster: ReconfiguringCluster, wish: ChangeSpec, at = 'n1'): Promise<void> {
  const { administration } = cluster.member(at).reconfiguration;
  const plan = await administration.plan(wish);
  if (plan.kind === 'rejected') throw new Error(plan.reason);
  const outcome = await cluster.outcomeOf(administration.apply(plan.id));
  if (outcome.kind === 'rejected') throw new Error(outcome.reason);
}

test('a waiting node joins in four maps, which every store saves', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  await cluster.join('n4');
  await change(cluster, { add: [n4] });
  await cluster.pass(10_000);
  for (const { layout, steps, identity } of cluster.members.values()) {
    expect(layout.map.present.members.map(({ id }) => id)).toEqual(['n1', 'n2', 'n3', 'n4']);
    expect(steps).toEqual(['copy', 'joint', 'cleanup', 'settled']);
    expect(layout.map.deciders).toHaveLength(3);
    expect(JSON.parse(identity.clusterMap ?? '').number).toBe(5);
  }
  const { change: seen } = await cluster.outcomeOf(
    cluster.member('n2').reconfiguration.administration.status(),
  );
  expect(seen).toMatchObject({ state: 'done', mapVersion: 5 });
});

test('other members adopt a new map while the proposer is still storing it', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  await cluster.join('n4');
  const proposer = cluster.member('n1');
  const stored = Promise.withResolvers<void>();
  const save = proposer.identity.saveClusterMap.bind(proposer.identity);
  vi.spyOn(proposer.identity, 'saveClusterMap').mockImplementation(async (...map) => {
    await stored.promise;
    await save(...map);
  });
  const changed = change(cluster, { add: [n4] });
  await cluster.pass(1_000);
  const versions = (): readonly number[] =>
    ['n1', 'n2', 'n3', 'n4'].map((id) => cluster.member(id).layout.version);
  expect(versions()).toEqual([1, 2, 2, 1]);
  stored.resolve();
  await changed;
  expect(versions()).toEqual([2, 2, 2, 2]);
});

test('a removed node rejects changes while it shuts down', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3 n4');
  await change(cluster, { remove: [n4] });
  await cluster.pass(10_000);
  const { administration } = cluster.member('n4').reconfiguration;
  const settings = { name: 'sessions', replication: 3 } as Bucket;
  expect(await cluster.outcomeOf(administration.createBucket(settings))).toMatchObject({
    cause: 'state',
    reason: 'n4 is no longer a member; send the request to another node',
  });
});

test('all members compute the same plan ID and can apply a plan from another member', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  await cluster.join('n4');
  const [one, other] = ['n1', 'n3'].map((id) => cluster.member(id).reconfiguration.administration);
  const plan = await one?.plan({ add: [n4] });
  expect(plan).toMatchObject({ kind: 'planned', id: expect.stringMatching(/^[0-9a-f]{6}$/), mapVersion: 1 });
  expect(await other?.plan({ add: [n4] })).toEqual(plan);
  const id = plan?.kind === 'planned' ? plan.id : '';
  expect(await cluster.outcomeOf(other?.apply(id) as Promise<unknown>)).toMatchObject({ kind: 'decided' });
  expect(await one?.apply(id)).toMatchObject({
    cause: 'state',
    reason: expect.stringContaining('plan again'),
  });
  expect(await one?.apply('000000')).toMatchObject({ cause: 'request' });
});

test('without founders, the first change requires every member', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  await cluster.join('n4');
  cluster.member('n3').isUp = false;
  await expect(change(cluster, { add: [n4] })).rejects.toThrow('n3 is down');
  await cluster.join('n5');
  cluster.member('n2').isUp = false;
  const [n3, n5] = [nodeId('n3'), nodeId('n5')];
  const tooMany = { replace: [[n2, n4] as const, [n3, n5] as const], lost: [n2, n3] };
  await expect(change(cluster, tooMany)).rejects.toThrow('a majority of the members');
});

test('status shows what a change is waiting for, and an unreachable member reverts it to the copy phase', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  await cluster.join('n4');
  cluster.member('n4').isDone = false;
  await change(cluster, { add: [n4] });
  await cluster.pass(3_000);
  const { administration } = cluster.member('n3').reconfiguration;
  expect(await cluster.outcomeOf(administration.status())).toMatchObject({
    waitsFor: ['n4: copies'],
    members: [{}, {}, {}, { role: 'coming' }],
  });
  cluster.member('n4').isDone = true;
  while (cluster.member('n3').steps.length < 2) await cluster.pass(250);
  cluster.member('n3').isDone = false;
  await cluster.pass(2_000);
  expect(cluster.member('n1').steps).toEqual(['copy', 'joint']);
  cluster.member('n3').isUp = false;
  await cluster.pass(8_000);
  expect(cluster.member('n1').steps).toEqual(['copy', 'joint']);
  await cluster.pass(5_000);
  expect(cluster.member('n1').steps).toEqual(['copy', 'joint', 'copy']);
  Object.assign(cluster.member('n3'), { isUp: true, isDone: true });
  await cluster.pass(10_000);
  expect(cluster.member('n3').steps.slice(-3)).toEqual(['joint', 'cleanup', 'settled']);
});

test('an abort keeps the original members', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  await cluster.join('n4');
  cluster.member('n4').isDone = false;
  await change(cluster, { add: [n4] });
  cluster.member('n4').isUp = false;
  const { administration } = cluster.member('n2').reconfiguration;
  expect(await cluster.outcomeOf(administration.abort())).toMatchObject({ kind: 'decided' });
  await cluster.pass(5_000);
  expect(await cluster.outcomeOf(administration.status())).toMatchObject({
    waitsFor: ['n4 cannot be reached'],
  });
  expect(await administration.abort()).toMatchObject({
    reason: expect.stringContaining('is being aborted'),
  });
  await cluster.outcomeOf(administration.abort({ lost: [n4] }));
  await cluster.pass(3_000);
  const { map } = cluster.member('n3').layout;
  expect(map.present.members.map(({ id }) => id)).toEqual(['n1', 'n2', 'n3']);
  expect([map.change, map.lost]).toEqual([undefined, [cluster.member('n4').identity.replicaId]]);
  const status = await cluster.outcomeOf(administration.status());
  expect(status.change?.state).toBe('aborted');
});

test('a new plan replaces one in the copy phase, and a node that it drops must start over', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  await cluster.join('n4');
  await cluster.join('n5');
  cluster.member('n4').isDone = false;
  await change(cluster, { add: [n4] });
  await change(cluster, { add: [nodeId('n5')], remove: [n4] }, 'n3');
  await cluster.pass(10_000);
  const { map } = cluster.member('n1').layout;
  expect(map.present.members.map(({ id }) => id)).toEqual(['n1', 'n2', 'n3', 'n5']);
  expect(map.lost).toEqual([cluster.member('n4').identity.replicaId]);
  expect(cluster.member('n4').layout.isMember('n4')).toBe(false);
});

test('a change finishes without a member that dies in the cleanup phase', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  await cluster.join('n4');
  await change(cluster, { add: [n4] });
  while (cluster.member('n1').steps.length < 3) await cluster.pass(250);
  cluster.member('n2').isUp = false;
  await cluster.pass(20_000);
  const { administration } = cluster.member('n1').reconfiguration;
  expect((await cluster.outcomeOf(administration.status())).waitsFor).toEqual(['n2 cannot be reached']);
  await cluster.outcomeOf(administration.abort({ lost: [n2] }));
  await cluster.pass(5_000);
  const { map } = cluster.member('n1').layout;
  expect([map.change, map.lost, map.present.members.length]).toEqual([undefined, [], 4]);
});

test('a departing node receives the map that removes it, even if it was the only voter', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2');
  await cluster.join('n4');
  await change(cluster, { replace: [[n1, n4]] }, 'n2');
  await cluster.pass(30_000);
  for (const { steps, layout } of cluster.members.values()) {
    expect(steps).toEqual(['copy', 'joint', 'cleanup', 'settled']);
    expect(layout.map.present.members.map(({ id }) => id)).toEqual(['n2', 'n4']);
  }
});

test('a change finishes if its voter crashes after sending the last map only to the departing node', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3 n4');
  await change(cluster, { remove: [n4] });
  const leaving = cluster.member('n4');
  leaving.layout.onChange(({ change }) => {
    if (change !== undefined) return;
    leaving.isUp = false;
    cluster.member('n1').isUp = false;
  });
  await cluster.pass(30_000);
  expect(leaving.steps).toEqual(['copy', 'joint', 'cleanup', 'settled']);
  for (const id of ['n2', 'n3']) expect(cluster.member(id).steps).toEqual(leaving.steps);
});

test('a lost member is replaced without its participation, and its store cannot rejoin', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  await cluster.join('n4');
  const { administration } = cluster.member('n2').reconfiguration;
  expect(await administration.plan({ replace: [[n1, n4]], lost: [n1] })).toMatchObject({
    reason: expect.stringContaining('n1 is up'),
  });
  cluster.member('n1').isUp = false;
  await change(cluster, { replace: [[n1, n4]], lost: [n1] }, 'n2');
  await cluster.pass(30_000);
  const { map } = cluster.member('n4').layout;
  expect(map.present.members.map(({ id, ringName }) => ringName ?? id)).toEqual(['n2', 'n3', 'n1']);
  expect([map.change, map.lost]).toEqual([undefined, [cluster.member('n1').identity.replicaId]]);
});

test('a voter with an empty disk votes again once a map names its new store', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  const { administration } = cluster.member('n2').reconfiguration;
  const bucket = cluster.member('n1').layout.buckets.get('default') as Bucket;
  const created = await cluster.outcomeOf(administration.createBucket({ ...bucket, name: 'sessions' }));
  expect(created).toMatchObject({ kind: 'decided', map: { number: 2 } });
  for (const { layout } of cluster.members.values()) expect(layout.buckets.has('sessions')).toBe(true);
  const { identity } = await cluster.start('n1');
  await cluster.pass(15_000);
  const { map } = cluster.member('n3').layout;
  expect(map.deciders).toContainEqual({ node: n1, store: identity.replicaId });
  expect(cluster.member('n1').layout.version).toBe(map.number);
  const updated = await cluster.outcomeOf(administration.updateBucket('sessions', { ttlMs: 5_000 }));
  expect(updated).toMatchObject({ kind: 'decided' });
  expect(cluster.member('n1').layout.buckets.get('sessions')?.ttlMs).toBe(5_000);
  expect(await administration.updateBucket('carts', {})).toMatchObject({ cause: 'request' });
});

test('only one of two concurrent changes starts', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  await cluster.join('n4');
  await cluster.join('n5');
  const outcomes = await Promise.all(
    ['n4', 'n5'].map(async (id, at) => {
      const { administration } = cluster.member(`n${at + 1}`).reconfiguration;
      const plan = await administration.plan({ add: [nodeId(id)] });
      return cluster.outcomeOf(administration.apply(plan.kind === 'planned' ? plan.id : ''));
    }),
  );
  expect(outcomes.filter(({ kind }) => kind === 'decided')).toHaveLength(1);
  await cluster.pass(10_000);
  expect(cluster.member('n2').layout.map.present.members).toHaveLength(4);
  expect(cluster.member('n2').steps).toEqual(cluster.member(n2).steps);
});

test('the name of a deleted bucket is released once all members have dropped its keys, including one that was down', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  const { administration } = cluster.member('n2').reconfiguration;
  const bucket = { ...(cluster.member('n1').layout.buckets.get('default') as Bucket), name: 'sessions' };
  const change = (made: Parameters<typeof cluster.outcomeOf>[0]) => cluster.outcomeOf(made);
  await change(administration.createBucket(bucket));
  await change(administration.createBucket({ ...bucket, name: 'carts' }));
  await change(administration.deleteBucket('carts'));
  cluster.member('n3').isUp = false;
  expect(await change(administration.deleteBucket('sessions'))).toMatchObject({ kind: 'decided' });
  expect(cluster.member('n1').layout.buckets.has('sessions')).toBe(false);
  const { number } = cluster.member('n1').layout.map;
  for (const id of ['n1', 'n2']) cluster.member(id).droppedUpTo = number;
  await cluster.pass(10_000);
  expect(await administration.createBucket(bucket)).toMatchObject({ cause: 'state' });
  cluster.member('n3').isUp = true;
  await cluster.pass(10_000);
  expect(await administration.createBucket(bucket)).toMatchObject({ cause: 'state' });
  cluster.member('n3').droppedUpTo = number;
  await cluster.pass(10_000);
  expect(await cluster.outcomeOf(administration.createBucket(bucket))).toMatchObject({ kind: 'decided' });
  expect(await administration.deleteBucket('default')).toMatchObject({ cause: 'request' });
});

test('replaces the only node even if the new one appears to be down when it takes over', async () => {
  const cluster = await ReconfiguringCluster.of('n1');
  await cluster.join('n2');
  await change(cluster, { replace: [[n1, n2]] });
  const { layout, steps } = cluster.member('n2');
  layout.onChange((map) => {
    if (map.change?.step === 'joint') cluster.member('n2').isUp = false;
  });
  await cluster.pass(3_000);
  cluster.member('n2').isUp = true;
  await cluster.pass(60_000);
  expect(steps.at(-1)).toBe('settled');
});

test('a plan warns about lost keys even while the replication factor is being raised', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  const { administration } = cluster.member('n1').reconfiguration;
  await cluster.outcomeOf(administration.updateBucket('default', { replication: 1 }));
  await cluster.pass(20_000);
  await cluster.join('n4');
  for (const member of cluster.members.values()) member.isDone = false;
  await cluster.outcomeOf(administration.updateBucket('default', { replication: 3 }));
  cluster.member('n2').isUp = false;
  const plan = await administration.plan({ replace: [[n2, n4]], lost: [n2] });
  expect(plan.kind === 'planned' && plan.notes.join()).toContain('their keys will be lost');
});

test('a creation succeeds if its votes time out and the voters finish it', async () => {
  const cluster = await ReconfiguringCluster.of('n1 n2 n3');
  await cluster.join('n4');
  cluster.member('n4').isDone = false;
  await change(cluster, { add: [n4] });
  // The votes for n3's map are stored, but the responses are lost.
  for (const id of ['n1', 'n2']) {
    const { calls } = cluster.member(id).reconfiguration;
    const { voteOnMap } = calls;
    const voteWithoutResponse: typeof voteOnMap = async (call, context) => {
      const vote = await voteOnMap(call, context);
      if (context.node !== 'n3' || call.map === '') return vote;
      await new Promise<void>((resolve) => cluster.env.timers.after(3_000, resolve));
      return replicaError(ReplicaError_Kind.KIND_STORAGE_FAILED, 'simulated timeout');
    };
    Object.assign(calls, { voteOnMap: voteWithoutResponse });
  }
  const { layout, reconfiguration } = cluster.member('n3');
  const bucket = { ...(layout.buckets.get('default') as Bucket), name: 'sessions' };
  const outcome = await cluster.outcomeOf(reconfiguration.administration.createBucket(bucket));
  expect(outcome).toMatchObject({ kind: 'decided' });
  expect(layout.buckets.has('sessions')).toBe(true);
});
