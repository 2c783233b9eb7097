/** Writes return what they have found, and a retry never gets a wrong state. */

import { describe, expect, test } from 'vitest';
import { AskOwner_Step } from '../../../src/gen/kindred/peer/v1/peer.ts';
import { type DeleteResponse, GetResponse_State } from '../../../src/gen/kindred/v1/kv.ts';
import { WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { previousRelease, releaseCommits } from '../../../tools/releases.ts';
import { add, atLeast, bank, put, withGeneratedId, withId } from '../../support/transaction-parts.ts';
import { releasedProgram, thisRelease } from '../world/node-program.ts';
import { addIdentities, as } from './harness/identities.ts';
import { at, collect, keyOf, names, textOf, ttl, valuesOf } from './harness/requests.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const slow = { tags: 'slow' };
const returnPrevious = true;
const previousOf = ({ previous }: Pick<DeleteResponse, 'previous'>) => previous && valuesOf(previous);
const attempt = (id: number, retry: boolean) => ({
  returnPrevious,
  options: { ...withId(id).options, retry },
});

describe.for(['siblings', 'last-write-wins', 'linearizable'])('%s', (policy) => {
  const start = () =>
    SimulatedCluster.start({ nodes: 4, buckets: [{ name: 'default', conflict_policy: policy }] });

  test('puts, touches and deletes return the state through every node', slow, async () => {
    const cluster = await start();
    const touch = (via: string) =>
      cluster.node(via).keyValue.touch({ key: keyOf('k'), ...ttl(60), returnValue: true });
    for (const [index, via] of cluster.ids.entries()) {
      expect(previousOf(await cluster.put(via, 'k', 'a', { returnPrevious }))).toEqual([]);
      expect((await cluster.put(via, 'k', 'b')).previous).toBeUndefined();
      const { current } = await touch(via);
      const read = { ...(await cluster.node(via).keyValue.get({ key: keyOf('k') })), report: undefined };
      expect(current).toEqual(read);
      for (const retry of [false, true])
        expect(await cluster.delete(via, 'k', attempt(index, retry))).toMatchObject({
          existed: true,
          previous: read,
        });
      expect((await cluster.delete(via, 'k')).existed).toBe(false);
      expect((await touch(via)).current?.state).toBe(GetResponse_State.STATE_ABSENT);
    }
  });

  test('a caller that may not read learns nothing', slow, async () => {
    const cluster = await start();
    await addIdentities(cluster, true);
    const [key, value, writer] = [keyOf('k'), {}, as('writer')];
    for (const { keyValue } of cluster.nodes) {
      await keyValue.put({ key, value }, writer);
      await expect(keyValue.put({ key, value, returnPrevious }, writer)).rejects.toThrow('PERMISSION_DENIED');
      await expect(keyValue.delete({ key, returnPrevious }, writer)).rejects.toThrow('PERMISSION_DENIED');
      await expect(keyValue.touch({ key, ...ttl(9), returnValue: true }, writer)).rejects.toThrow(
        'PERMISSION_DENIED',
      );
      expect((await keyValue.delete({ key }, writer)).existed).toBeUndefined();
      if (policy !== 'linearizable') continue;
      const mutations = add('n', 1);
      if (mutations.op?.value.key) mutations.op.value.key.bucket = 'default';
      expect(await keyValue.transact({ mutations: [mutations] }, writer)).toMatchObject({
        applied: true,
        counts: [],
      });
    }
  });
});

test('a replica that has missed a write returns it as the previous state', async () => {
  const buckets = [{ name: 'default', conflict_policy: 'last-write-wins' }];
  const cluster = await SimulatedCluster.start({ buckets });
  cluster.hold(({ from, to, call }) => from === 'n1' && to === 'n3' && call.$case === 'merge');
  await cluster.put('n1', 'k', 'missed');
  expect(previousOf(await cluster.put('n3', 'k', 'new', { returnPrevious }))).toEqual(['missed']);
});

test('exactly one of several concurrent deletes gets the value, and its retry gets it again', async () => {
  const cluster = await SimulatedCluster.start({ buckets: [bank] });
  await cluster.put('n1', 'bank:job', 'work');
  const take = (retry: boolean) =>
    Promise.all(
      names(9).map((_, id) =>
        cluster.delete(`n${1 + ((id + Number(retry)) % 3)}`, 'bank:job', attempt(id, retry)),
      ),
    );
  const taken = (await take(false)).map(previousOf);
  expect(taken.flat()).toEqual(['work']);
  expect((await take(true)).map(previousOf)).toEqual(taken);
});

test.for([undefined, 5])(
  'a retry after the leader has died with history=%s gets the value',
  async (history) => {
    const cluster = await SimulatedCluster.start({ buckets: [{ ...bank, history }] });
    await cluster.until(() => cluster.running.every(({ server }) => server.parts.version.isUpgraded));
    const leader = (await cluster.put('n1', 'bank:job', 'work')).report?.coordinator ?? '';
    const [other = '', slowest] = cluster.ids.filter((id) => id !== leader);
    // The deletion reaches only one follower, and the leader dies before it can respond.
    cluster.hold(
      ({ from, to, call }) =>
        from === leader &&
        to === slowest &&
        call.$case === 'askOwner' &&
        call.value.step === AskOwner_Step.STEP_STORE,
    );
    const before = cluster.node(other).stored('bank:job')?.join();
    cluster.slowDown(other, 500);
    const lost = expect(cluster.delete(leader, 'bank:job', attempt(1, false))).rejects.toThrow('UNAVAILABLE');
    await cluster.until(() => cluster.node(other).stored('bank:job')?.join() !== before);
    await cluster.kill(leader);
    await cluster.heal();
    await lost;
    expect(previousOf(await cluster.delete(other, 'bank:job', attempt(2, false)))).toEqual([]);
    await cluster.put(other, 'bank:job', 'next');
    expect(previousOf(await cluster.delete(other, 'bank:job', attempt(1, true)))).toEqual(['work']);
    expect(await cluster.get(other, 'bank:job')).toEqual(['next']);
  },
);

test(
  'a taken value survives a restart only for its retry, and a purge or time removes it',
  slow,
  async () => {
    const settings = { anti_entropy: { rebuild_interval_ms: 60_000 } };
    const cluster = await SimulatedCluster.start({ buckets: [bank], settings });
    await cluster.until(() => cluster.running.every(({ server }) => server.parts.version.isUpgraded));
    const keys = ['bank:aged', 'bank:purged', 'bank:hidden'];
    const isOnDisk = (key: string) =>
      cluster.nodes.some((node) => textOf(node.stored(key)).includes('secret'));
    const take = async (key: string, id: number, retry: boolean) =>
      previousOf(await cluster.delete('n1', key, attempt(id, retry)));
    for (const key of keys) {
      await cluster.put('n1', key, 'secret');
      // The callers that come too late must not displace the value.
      for (let id = 0; id < 60; id++) await take(key, id, false);
      await cluster.put('n1', key, 'next');
    }
    await cluster.advance(130_000);
    for (const id of cluster.ids) await cluster.restart(id);
    for (const key of keys)
      expect([await take(key, 0, true), await take(key, 59, true)]).toEqual([['secret'], []]);
    await cluster.delete('n1', 'bank:purged', { purge: true });
    await expect(take('bank:purged', 0, true)).rejects.toThrow('the write was applied');
    await cluster.until(() => !isOnDisk('bank:purged'));
    await cluster.anyNode.admin.updateBucket({ name: 'bank', settings: { history: '5' } });
    await cluster.settled();
    expect((await cluster.anyNode.history.getHistory({ key: keyOf('bank:hidden') })).entries).toHaveLength(1);
    for (const { records } of await collect(cluster.anyNode.exports.export({ range: { bucket: 'bank' } })))
      for (const { history } of records) expect(textOf(history)).not.toContain('secret');
    await cluster.anyNode.admin.updateBucket({ name: 'bank', settings: { history: '' } });
    await cluster.advance(600_000);
    expect(isOnDisk('bank:aged')).toBe(false);
  },
);

test('a delete that has read only one of two regions does not deny that the key existed', slow, async () => {
  const buckets = [
    { name: 'default', conflict_policy: 'last-write-wins', replication: 2, copies: { eu: 1, us: 1 } },
  ];
  const cluster = await SimulatedCluster.start({ regions: { eu: 1, us: 1 }, buckets });
  const { context } = await cluster.delete('eu1', 'k', at('all'));
  const missed = cluster.hold(({ to }) => to === 'eu1');
  await cluster.put('us1', 'k', 'v', at('one'));
  const deleted = cluster.delete('eu1', 'k', {
    ...at('each-quorum'),
    causality: { $case: 'context', value: context },
  });
  expect((await deleted).existed).not.toBe(false);
  missed.release();
});

test('a transaction returns its new counts, and so does its retry', async () => {
  const cluster = await SimulatedCluster.start({ buckets: [bank] });
  await cluster.until(() => cluster.running.every(({ server }) => server.parts.version.isUpgraded));
  const mutations = [add('a', -2), put('note', 'x'), add('b', 3)];
  let applied = 0;
  for (const { keyValue } of cluster.nodes)
    for (const idOf of [withId, withGeneratedId]) {
      const { options } = idOf(++applied);
      const counts = [
        { mutation: 0, path: [], value: String(-2 * applied) },
        { mutation: 2, path: [], value: String(3 * applied) },
      ];
      expect(await keyValue.transact({ mutations, options })).toMatchObject({ replayed: false, counts });
      // The retry must not depend on the keys.
      await keyValue.transact({ mutations: [add('b', 0)] });
      const retry = { mutations, options: { ...options, retry: true } };
      expect(await keyValue.transact(retry)).toMatchObject({ replayed: true, counts });
    }
  const failed = await cluster.anyNode.keyValue.transact({
    checks: [atLeast('a', 0)],
    mutations,
    ...withGeneratedId(99),
  });
  expect(failed).toMatchObject({ applied: false, counts: [] });
});

test('no option is ignored while a member runs the previous release', slow, async () => {
  const program = await releasedProgram(releaseCommits[previousRelease]);
  const cluster = await SimulatedCluster.start({ program, buckets: [{ name: 'default', replication: 1 }] });
  cluster.program = thisRelease;
  await cluster.restart('n1');
  const keys = await Promise.all(
    names(20).map(async (name) => ((await cluster.replicas(name))[0] === 'n2' ? name : [])),
  );
  const [key = ''] = keys.flat();
  await cluster.put('n1', key, 'kept', at('all'));
  const rejected = {
    message: expect.stringContaining('finish the upgrade'),
    detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED },
  };
  const { admin, keyValue } = cluster.node('n1');
  const calls = [
    () => cluster.put('n1', key, 'new', { returnPrevious }),
    () => keyValue.touch({ key: keyOf(key), ...ttl(600), returnValue: true }),
    () => cluster.delete('n1', key, { returnPrevious }),
    () => cluster.delete('n1', key, { purge: true }),
  ];
  const setHistory = () => admin.updateBucket({ name: 'default', settings: { history: '5' } });
  for (const call of calls) await expect(call()).rejects.toMatchObject(rejected);
  await expect(setHistory()).rejects.toThrow('finish the upgrade');
  expect(await cluster.get('n2', key)).toEqual(['kept']);
  for (const id of ['n2', 'n3']) await cluster.restart(id);
  await cluster.until(() => cluster.running.every(({ server }) => server.parts.version.isUpgraded));
  for (const call of [setHistory, ...calls]) await call();
});
