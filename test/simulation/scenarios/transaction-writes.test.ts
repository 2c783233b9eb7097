// @module-tag slow

/** What transactions write besides their mutations: nothing for a read, and nothing that a full disk or a quota has no room for. */

import { beforeEach, expect, test } from 'vitest';
import type { DiskLevel } from '../../../src/core/disk-reserve.ts';
import { KeyStep } from '../../../src/gen/kindred/peer/v1/transaction.ts';
import {
  add,
  atLeast,
  bank,
  check,
  key,
  put,
  remove,
  transfer,
  withId,
} from '../../support/transaction-parts.ts';
import { names, ttl, valuesOf } from './harness/requests.ts';
import { twoPhaseOnly } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

let cluster: SimulatedCluster;
const via = (number = 0) => cluster.node(`n${(number % 3) + 1}`).keyValue;
const diskFull = /RESOURCE_EXHAUSTED.*almost full/;

/** Returns all records on the disks, after any cleanup has finished. */
async function records(...ids: string[]) {
  await cluster.advance(100);
  return cluster
    .select(...ids)
    .map(({ disk }) =>
      disk
        .recordsNow()
        .map(({ recordKey, record }) => Buffer.concat([recordKey, record ?? Buffer.of()]).toString('hex')),
    );
}

async function fill(level: DiskLevel, id: string): Promise<void> {
  for (const { process } of cluster.select(id)) process.diskLevel = level;
  await cluster.advance(4_000);
}

beforeEach(async () => {
  cluster = await SimulatedCluster.start({ buckets: [bank], settings: twoPhaseOnly });
});

test('a transaction that has only checks writes nothing, and its retry is another read', async () => {
  await cluster.put('n1', 'bank:session', 'x', ttl(60));
  const before = await records('n');
  const request = { checks: [check('session', 'present'), check('order', 'absent')], ...withId(1) };
  for (const node of [0, 1, 2])
    expect(await via(node).transact(request)).toEqual({
      applied: true,
      revisions: [],
      replayed: false,
      counts: [],
    });
  expect(await records('n')).toEqual(before);
  expect((await via().transact({ mutations: [put('order', '')], ...withId(1) })).applied).toBe(true);
  expect(await via().transact(request)).toMatchObject({ applied: false, failedCheck: 1, replayed: false });
});

test('checks do not move the hybrid clock', async () => {
  const nowMicros = cluster.node('n1').process.clock.wallMicros();
  await via().transact({
    checks: [check('a', 'absent')],
    options: { startAfterMicros: nowMicros + 9_000_000 },
  });
  const options = { startByMicros: nowMicros + 5_000_000 };
  expect((await via().put({ key: key('a'), value: {}, options })).applied).toBe(true);
});

test('a transaction does not rewrite the keys that it only checks', async () => {
  await cluster.put('n1', 'bank:session', 'x', ttl(60));
  await cluster.advance(100);
  const stored = () => cluster.nodes.map((node) => [node.stored('bank:session'), node.stored('bank:ban')]);
  const before = stored();
  await via().transact({
    checks: [check('session', 'present'), check('ban', 'absent')],
    mutations: [put('a', '')],
  });
  await cluster.advance(100);
  expect(stored()).toEqual(before);
});

test('a transaction that fails keeps the write time of a key that it has locked', async () => {
  await cluster.put('n1', 'bank:session', 'x', ttl(60));
  const versions = async () => (await via().get({ key: key('session') })).versions;
  const before = await versions();
  await cluster.advance(1_000);
  await via().transact({ checks: [check('session', 'absent')], mutations: [put('session', 'y')] });
  expect(await versions()).toEqual(before);
});

test('checks and consistent reads of keys that never stop changing finish without locking them', async () => {
  const accounts = names(6);
  await via().transact({ mutations: accounts.map((name) => add(name, 1_000)) });
  let isReading = true;
  const writers = names(8).map(async (_, at) => {
    for (let round = at; isReading; round++) {
      const [from, to] = [accounts[round % 6], accounts[(round + 1 + (at % 5)) % 6]] as [string, string];
      await via(at).transact(transfer(from, to, 1));
    }
  });
  const startMs = cluster.nowMs;
  const sent = cluster.traffic.calls.length;
  for (const node of [0, 1, 2]) {
    expect((await via(node).transact({ checks: accounts.map((name) => atLeast(name, 1)) })).applied).toBe(
      true,
    );
    const { results } = await via(node).transactGet({ keys: accounts.map(key) });
    expect(results.reduce((sum, each) => sum + Number(valuesOf(each)[0]), 0)).toBe(6_000);
  }
  expect(cluster.nowMs - startMs).toBeLessThan(3_000);
  isReading = false;
  await Promise.all(writers);
  const steps = cluster.traffic.calls
    .slice(sent)
    .flatMap(({ call }) =>
      call.$case === 'leadKey' && call.value.key.length > 0 ? KeyStep.decode(call.value.operation) : [],
    );
  expect(steps.some(({ holdsKey }) => holdsKey)).toBe(true);
  expect(steps.filter(({ step }) => step?.$case === 'lock' && step.value.plan.length === 0)).toEqual([]);
});

test.each(['low', 'full'] as const)(
  'a %s disk stores nothing for a rejected write, and deletes still work',
  async (level) => {
    await via().transact({ mutations: [put('old', 'x'), add('count', 1)] });
    await fill(level, 'n');
    const before = await records('n');
    for (const node of [0, 1, 2]) {
      for (const request of [
        { mutations: [put('new', 'x'), remove('old'), remove('absent')] },
        { mutations: [remove('absent')] },
        { mutations: [add('count', 1)] },
        { checks: [check('absent', 'present')], mutations: [remove('old')] },
      ])
        await expect(via(node).transact(request)).rejects.toThrow(diskFull);
      await expect(via(node).delete({ key: key('absent') })).rejects.toThrow(diskFull);
      expect((await via(node).transact({ checks: [check('absent', 'absent')] })).applied).toBe(true);
    }
    expect(await records('n')).toEqual(before);
    const deletion = {
      checks: [check('old', 'present')],
      mutations: [remove('old'), remove('absent')],
      ...withId(1),
    };
    expect(await via().transact(deletion)).toMatchObject({ applied: true, replayed: false });
    expect(await via(1).transact(deletion)).toMatchObject({ applied: true, replayed: true });
    expect(await cluster.get('n3', 'bank:old')).toEqual([]);
  },
);

test('a bucket that has reached its quota stores nothing for a rejected transaction', async () => {
  await via().transact({ mutations: names(20).map((name) => put(name, 'x'.repeat(100))) });
  const change = { $case: 'bucketQuota', value: { bucket: bank.name, storedBytes: 1_000 } } as const;
  await cluster.node('n1').access.changeAccess({ changes: [{ change }] });
  await cluster.advance(10_000);
  const before = await records('n');
  for (const node of [0, 1, 2])
    await expect(via(node).transact({ mutations: [put('new', 'x'), remove('absent')] })).rejects.toThrow(
      'quota',
    );
  expect(await records('n')).toEqual(before);
  expect((await via().transact({ mutations: [remove('k0')] })).applied).toBe(true);
});

test('a full disk rejects overwrites and touches, which add to the request history', async () => {
  await cluster.put('n1', 'bank:a', 'old', ttl(60));
  await fill('low', 'n');
  await cluster.put('n1', 'bank:a', 'new', ttl(60));
  await fill('full', 'n');
  await expect(cluster.put('n1', 'bank:a', 'two')).rejects.toThrow(diskFull);
  await expect(via().touch({ key: key('a'), ...ttl(90) })).rejects.toThrow(diskFull);
  await cluster.put('n1', 'bank:a', '');
});

test('a transaction that has its locks finishes on a full disk', async () => {
  await via().transact({ mutations: [add('count', 1)] });
  const commits = cluster.hold(
    ({ call }) =>
      call.$case === 'leadKey' &&
      call.value.key.length > 0 &&
      KeyStep.decode(call.value.operation).step?.$case === 'commit',
  );
  const responses = names(6).map((name, at) => via(at).transact({ mutations: [put(name, 'x')] }));
  await cluster.until(
    () => commits.hasCaught() && names(6, 'bank:k').every((name) => cluster.holders(name).length === 3),
  );
  await cluster.advance(50);
  for (const { process } of cluster.nodes) process.diskLevel = 'full';
  await cluster.advance(700);
  commits.release();
  await Promise.all(responses);
  for (const name of names(6)) expect(await cluster.get('n1', `bank:${name}`)).toEqual(['x']);
});

test('a full node stores no locks or status records while the other replicas have space', async () => {
  await via().transact({ mutations: [add('count', 1)] });
  await fill('full', 'n1');
  const keys = () => cluster.node('n1').disk.recordsNow().length;
  const before = keys();
  for (const [at, name] of names(9).entries())
    await via(at).transact({ mutations: [put(name, 'x'), remove(`absent/${name}`)] });
  await cluster.advance(30_000);
  expect(keys()).toBe(before);
  await fill('ok', 'n1');
  await cluster.inSync(...names(9, 'bank:k'));
});
