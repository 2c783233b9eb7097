/** Machines with shards. Each shard is a simulated node, and a name such as `a-` selects all shards of the machine `a`. */

import { type CallOptions, Metadata } from 'nice-grpc';
import { describe, expect, test } from 'vitest';
import { MemberState } from '../../../src/gen/kindred/v1/cluster.ts';
import { LongRunning_State as State } from '../../../src/gen/kindred/v1/operation.ts';
import { clusterId } from '../world/node-config.ts';
import { collect } from './harness/requests.ts';
import { routedCluster } from './harness/routed-cluster.ts';
import { localBucket } from './harness/settings.ts';
import type { SimulatedCluster } from './harness/simulated-cluster.ts';

type Change = Parameters<SimulatedCluster['change']>[1];

const settings = { cluster: { id: clusterId, partitions: 32 } };
const keys = Array.from({ length: 24 }, (_, index) => `key-${index}`);
const machinesOf = (ids: readonly string[]): string[] => ids.map((id) => id.replace(/-\d+$/, ''));

async function foundMachines(
  shards: number,
  regions?: Readonly<Record<string, string>>,
): Promise<SimulatedCluster> {
  const members = ['a', 'b', 'c'].map((id) => ({ id, host: id, shards, region: regions?.[id] }));
  const buckets = regions && [localBucket('default', { eu: 1, us: 1 })];
  const cluster = routedCluster({ nodes: 0, settings: { ...settings, members, buckets } });
  for (const { id } of members)
    for (let index = 0; index < shards; index++) cluster.addMachine(`${id}-${index}`);
  await cluster.start(...cluster.ids);
  return cluster;
}

/** Starts the first `started` shards of a joining machine, and waits until `via` sees them. */
async function startJoining(
  cluster: SimulatedCluster,
  via: string,
  id: string,
  shards: number,
  started = shards,
): Promise<void> {
  const file = { join: [{ host: via.replace(/-0$/, '') }], members: [{ id, host: id, shards }] };
  for (let index = 0; index < started; index++) cluster.addMachine(`${id}-${index}`, file).start();
  const { admin, server } = cluster.node(via);
  await cluster.until(
    () => server.parts.waitingNodes.list.filter(({ machine }) => machine === id).length === started,
  );
  // The status lists a machine only once a plan can add it.
  const { status } = await admin.getClusterStatus({});
  expect(status?.members.filter(({ machine }) => machine === id)).toHaveLength(started < shards ? 0 : shards);
}

/** Applies a change while a client overwrites `keys`. Then checks that each key has its last acknowledged value. */
async function changeUnderLoad(cluster: SimulatedCluster, via: string, change: Change): Promise<void> {
  const { admin } = cluster.node(via);
  const written = new Map<string, string[]>();
  for (const key of keys) written.set(key, await cluster.get(via, key));
  const { plan } = await admin.planChange(change);
  await admin.applyChange({ planId: plan?.id ?? '' });
  let count = 0;
  await cluster.during(cluster.changeFinished(), 200, async () => {
    const [key, value] = [keys[count++ % 8] as string, `${cluster.nowMs}`];
    await cluster.put(via, key, value);
    written.set(key, [value]);
  });
  for (const [key, values] of written) expect(await cluster.get(via, key), key).toEqual(values);
  await cluster.inSync(...keys);
}

test('reads, writes and map changes continue while any one machine has no power', {
  tags: 'slow',
}, async () => {
  const cluster = await foundMachines(3);
  await cluster
    .node('a-0')
    .admin.createBucket({ name: 'locks', settings: { conflict_policy: 'linearizable' } });
  for (const key of keys) await cluster.put('a-1', key, 'before a-');
  for (const [down, via, next] of [
    ['a-', 'b-1', 'b-'],
    ['b-', 'c-0', 'c-'],
    ['c-', 'a-0', 'end'],
  ] as const) {
    await cluster.powerOff(down);
    for (const key of keys) {
      expect(await cluster.get(via, key)).toEqual([`before ${down}`]);
      await cluster.put(via, key, `before ${next}`);
    }
    await cluster.eventually(() => cluster.put(via, 'locks:owner', via));
    expect(await cluster.get(via, 'locks:owner')).toEqual([via]);
    await cluster.node(via).admin.createBucket({ name: `without-${down}` });
    await cluster.start(down);
    await cluster.inSync(...keys);
  }
  for (const key of keys) expect(machinesOf(cluster.holders(key))).toEqual(['a', 'b', 'c']);
});

test('a rolling restart that waits only for the strict readiness check causes no error', {
  tags: 'slow',
}, async () => {
  const cluster = await foundMachines(2);
  const isReady = (machine: string): boolean =>
    cluster.select(machine).every(({ process }) => process.node?.readiness('strict').kind === 'ready');
  // Peers wait for more heartbeats from a node that has recovered recently.
  for (let restart = 0; restart < 2; restart++) await cluster.restart('a-');
  await cluster.stop('a-');
  for (const shard of cluster.select('a-')) shard.start();
  await cluster.until(() => isReady('a-'));
  for (const shard of cluster.select('b-')) shard.stop();
  await cluster.until(() => cluster.select('b-').every(({ process }) => !process.isRunning));
  for (const key of keys) await cluster.put('c-0', key, 'written');
});

test('a machine stays strictly ready while a later one connects to it', { tags: 'slow' }, async () => {
  const cluster = await foundMachines(2);
  await cluster.stop('c-');
  await cluster.restart('a-');
  const readiness = () => cluster.node('a-0').server.readiness('strict');
  await cluster.until(() => readiness().kind === 'ready');
  await cluster.during(cluster.start('c-'), 1, async () => expect(readiness()).toEqual({ kind: 'ready' }));
});

test('a machine is added, a lost one is replaced, and one is removed, all by their names', {
  tags: 'slow',
}, async () => {
  const cluster = await foundMachines(2);
  for (const key of keys) await cluster.put('a-0', key, 'first');
  await startJoining(cluster, 'a-0', 'd', 3);
  await changeUnderLoad(cluster, 'a-0', { add: ['d'] });
  await cluster.powerOff('b-');
  await startJoining(cluster, 'a-0', 'e', 2);
  await changeUnderLoad(cluster, 'a-0', { replace: [{ oldId: 'b', newId: 'e' }], lost: ['b'] });
  await changeUnderLoad(cluster, 'a-0', { remove: ['c'] });
  for (const key of keys) expect(machinesOf(await cluster.replicas(key))).toEqual(['a', 'd', 'e']);
  const { configuration } = await cluster.node('d-2').admin.exportConfiguration({});
  expect(JSON.parse(configuration).members).toMatchObject([
    { id: 'a', shards: 2, client_port: 7400, peer_port: 7500, http_port: 7600 },
    { id: 'd', shards: 3 },
    { id: 'e', shards: 2 },
  ]);
});

test('a cluster moves to shards one node at a time', async () => {
  const cluster = routedCluster({ settings });
  await cluster.start(...cluster.ids);
  for (const key of keys) await cluster.put('n1', key, 'first');
  await cluster.node('n1').admin.createBucket({ name: 'other' });
  for (const [oldId, newId, via] of [
    ['n1', 'a', 'n3'],
    ['n2', 'b', 'n3'],
    ['n3', 'c', 'a-0'],
  ] as const) {
    await startJoining(cluster, via, newId, 2);
    await changeUnderLoad(cluster, via, { replace: [{ oldId, newId }] });
  }
  await cluster.restart('b-');
  for (const key of keys) expect(machinesOf(await cluster.replicas(key))).toEqual(['a', 'b', 'c']);
});

test('rejects changes that would split a machine or give it two replicas', async () => {
  const cluster = await foundMachines(2);
  const { admin } = cluster.node('a-0');
  await startJoining(cluster, 'a-0', 'd', 3, 2);
  await expect(admin.planChange({ add: ['d'] })).rejects.toThrow('only 2 of the 3 shards of d');
  await expect(admin.planChange({ remove: ['b-1'] })).rejects.toThrow('its whole machine, b');
  await expect(admin.planChange({ weights: { 'b-1': 2 } })).rejects.toThrow('its whole machine, b');
  await expect(admin.planChange({ remove: ['b'] })).rejects.toThrow('2 machines cannot hold the 3 copies');
  await expect(admin.createBucket({ name: 'wide', settings: { replication: '4' } })).rejects.toThrow(
    'the cluster has 3',
  );
});

describe('administration through any member', { tags: 'slow' }, () => {
  const about = (id: string): CallOptions => ({ metadata: Metadata({ 'kindred-node': id }) });
  const slowDeletion = { range: { bucket: 'default' }, wholeBucket: true, keysPerSecondMax: 1 };

  async function filledMachines(): Promise<SimulatedCluster> {
    const cluster = await foundMachines(2);
    for (const key of keys) await cluster.put('a-0', key, 'first');
    await cluster.inSync(...keys);
    return cluster;
  }

  test('an operation is followed, listed and canceled elsewhere, and a machine runs one deletion', async () => {
    const cluster = await filledMachines();
    const on = (id: string) => cluster.node(id).operations;
    const { id = '' } = (await on('a-0').startDelete(slowDeletion)).operation ?? {};
    const running = { id, nodeId: 'a-0', state: State.STATE_RUNNING };
    for (const via of ['a-1', 'c-0']) {
      expect((await on(via).getOperation({ id })).operation).toMatchObject(running);
      expect((await on(via).listOperations({ runningOnly: true }, about('a'))).operations).toMatchObject([
        running,
      ]);
      expect((await on(via).listOperations({})).operations).toEqual([]);
    }
    await expect(on('a-1').startDelete(slowDeletion, about('a'))).rejects.toThrow(`already running: ${id}`);
    await on('a-1').cancelOperation({ id });
    const updates = await collect(on('b-1').watchOperation({ id }));
    expect(updates.at(-1)?.operation?.state).toBe(State.STATE_CANCELLED);

    // The ID doesn't refer to an operation of the next process, and an unreachable node isn't taken for a missing operation.
    await cluster.kill('a-0');
    await expect(on('a-1').getOperation({ id })).rejects.toThrow(/^UNAVAILABLE/);
    await cluster.start('a-0');
    await on('a-0').startDelete(slowDeletion);
    await expect(on('a-1').cancelOperation({ id })).rejects.toThrow('operation not found on a-0');
  });

  test.for(['crashed', 'hung'])('a deletion starts while another shard has just %s', async (fault) => {
    const cluster = await filledMachines();
    if (fault === 'crashed') cluster.node('a-1').kill();
    else cluster.separate(['a-1'], ['a-0', 'b-', 'c-']);
    const { operation } = await cluster.node('a-0').operations.startDelete(slowDeletion, about('a'));
    expect(operation?.state).toBe(State.STATE_RUNNING);
  });

  test.for(['crashed', 'hung'])('a machine is inspected while a shard has just %s', async (fault) => {
    const cluster = await filledMachines();
    const { operations, diagnostic } = cluster.node('a-0');
    const deletion = (await operations.startDelete(slowDeletion)).operation?.id;
    const repair = (await operations.startRepair({}, about('a'))).operation?.id ?? '';
    if (fault === 'crashed') cluster.node('a-1').kill();
    else cluster.separate(['a-1'], ['a-0', 'b-', 'c-']);
    const [listed, followed, , divergence] = await Promise.all([
      operations.listOperations({}, about('a')),
      operations.getOperation({ id: repair }),
      diagnostic.getHotSpots({}, about('a')),
      diagnostic.measureDivergence({}, about('a')),
    ]);
    expect(listed.operations.map(({ id }) => id)).toContain(deletion);
    expect([State.STATE_RUNNING, State.STATE_FAILED]).toContain(followed.operation?.state);
    expect(divergence).toMatchObject({ unknown: 500, unansweredBy: ['a-1'] });
    await expect(diagnostic.measureDivergence({ bucket: 'none' }, about('a'))).rejects.toThrow(/^NOT_FOUND/);
  });

  test("a machine's repair covers all its shards, and is done only if every one is", async () => {
    const cluster = await filledMachines();
    const { operations } = cluster.node('b-0');
    const { id = '' } = (await operations.startRepair({}, about('a'))).operation ?? {};
    const done = (await collect(operations.watchOperation({ id }))).at(-1)?.operation;
    expect(done).toMatchObject({ nodeId: 'a', state: State.STATE_DONE, progress: 1 });
    // The machine compares each of the 32 partitions with two other replicas.
    expect(done?.counters['partitions_compared']).toBe(64);
    expect((await operations.listOperations({}, about('a'))).operations).toEqual([done]);

    await cluster.kill('a-1');
    await expect(operations.startRepair({}, about('a'))).rejects.toThrow('a-1 is down');
    await cluster.start('a-1');
    expect((await operations.getOperation({ id })).operation).toMatchObject({
      state: State.STATE_FAILED,
      error: { message: expect.stringContaining('the result of a-1 is unknown') },
    });
    expect((await operations.listOperations({ runningOnly: true }, about('a'))).operations).toEqual([]);
  });

  test('diagnostics describe the node or machine that the call names', async () => {
    const cluster = await filledMachines();
    const { diagnostic } = cluster.node('b-0');
    expect((await diagnostic.getNodeStatus({}, about('a-1'))).node?.id).toBe('a-1');
    await expect(diagnostic.getNodeStatus({}, about('a'))).rejects.toThrow('such as the shard a-0');
    await expect(diagnostic.getNodeStatus({}, about('z'))).rejects.toThrow('is not the ID of a member');
    await expect(diagnostic.getHotSpots({ limit: 101 }, about('a'))).rejects.toThrow('at most 100');
    expect(await diagnostic.measureDivergence({}, about('a'))).toMatchObject({
      sampled: keys.length,
      unknown: 0,
    });

    await cluster.kill('a-1');
    expect(await diagnostic.measureDivergence({}, about('a'))).toMatchObject({
      unknown: 500,
      unansweredBy: ['a-1'],
    });
  });

  test('the advice about a failed shard names its machine', async () => {
    const cluster = await foundMachines(2);
    const remedies = () =>
      cluster.node('a-0').server.snapshot.alarms.map(({ remedy }) => remedy.split(/[.,]/)[0]);
    await cluster.kill('c-1');
    expect(remedies()).toEqual(['The machine c restarts a shard that crashes']);
    const recovery = cluster.node('a-0').admin.recoverCluster({ lost: ['c-1'], confirm: clusterId });
    await expect(recovery).rejects.toThrow('plan --replace c=NEW --lost c-1');
    await cluster.kill('c-0');
    expect(new Set(remedies())).toEqual(new Set(['Start c or restore the network to it']));
  });

  test('one shard applies the plan that another has just made, and the new machine is listed once', async () => {
    const cluster = await foundMachines(2);
    await startJoining(cluster, 'a-0', 'd', 2);
    const { plan } = await cluster.node('a-0').admin.planChange({ add: ['d'] });
    cluster.separate(
      ['d-1'],
      cluster.ids.filter((id) => id !== 'd-1'),
    );
    await cluster.node('a-1').admin.applyChange({ planId: plan?.id ?? '' });
    const { status } = await cluster.node('a-0').admin.getClusterStatus({});
    expect(status?.members.filter(({ machine }) => machine === 'd').map(({ state }) => state)).toEqual([
      MemberState.MEMBER_STATE_JOINING,
      MemberState.MEMBER_STATE_JOINING,
    ]);
  });

  test('a barrier skips a machine by its name', async () => {
    const cluster = await foundMachines(2, { a: 'eu', b: 'us', c: 'ap' });
    await cluster.kill('c-');
    const { operations } = cluster.node('a-0');
    const { id = '' } =
      (await operations.startBarrier({ region: 'us', withoutNodeIds: ['c'] })).operation ?? {};
    expect((await collect(operations.watchOperation({ id }))).at(-1)?.operation?.state).toBe(
      State.STATE_DONE,
    );
  });
});

test('the shards of a machine that starts with a fast clock do not adopt that time from each other', async () => {
  const cluster = await foundMachines(2);
  await cluster.stop(...cluster.ids);
  for (const id of ['c-0', 'c-1']) cluster.node(id).process.clock.jump(3_600_000_000);
  await cluster.start('c-0', 'c-1');
  await cluster.start('a-0', 'a-1', 'b-0', 'b-1');
  await cluster.advance(2_000);
  for (const id of ['c-0', 'c-1']) expect(cluster.node(id).server.parts.clock.isFarAhead).toBe(false);
});
