/** Transactions, consistent reads and leases on three healthy nodes. */

import { beforeEach, expect, test } from 'vitest';
import { ScanRequest_Content } from '../../../src/gen/kindred/v1/kv.ts';
import { ErrorReason, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import {
  add,
  atLeast,
  atMost,
  bank,
  check,
  key,
  put,
  remove,
  transfer,
  withId,
} from '../../support/transaction-parts.ts';
import { collect, increment, names, textOf, ttl, valuesOf } from './harness/requests.ts';
import { shortGrace } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

let cluster: SimulatedCluster;
const via = (number = 0) => cluster.node(`n${(number % 3) + 1}`).keyValue;
const read = async (...keys: string[]) =>
  (await via(1).transactGet({ keys: keys.map(key) })).results.map((each) => valuesOf(each)[0]);
const scanned = async (content: ScanRequest_Content = ScanRequest_Content.CONTENT_KEYS) =>
  (await collect(via().scan({ range: { bucket: 'bank' }, content })))
    .flatMap(({ rows }) => rows.map((row) => textOf(row.key?.key)))
    .sort();

async function grant(seconds: number) {
  const { revision = 0 } = await cluster.put('n1', 'bank:lease', '', ttl(seconds));
  return { key: key('lease'), revision };
}

beforeEach(async () => {
  cluster = await SimulatedCluster.start({ buckets: [bank], settings: shortGrace });
});

test('applies all mutations or none, and names the first check that failed', async () => {
  await cluster.put('n1', 'bank:old', 'x');
  const { revisions } = await via().transact({
    checks: [check('a', 'absent')],
    mutations: [put('a', '1'), add('n', 5), remove('old')],
  });
  const { results } = await via(2).transactGet({ keys: ['a', 'n', 'old'].map(key) });
  expect(results.map(({ revision }) => revision)).toEqual(revisions);

  const checks = [atLeast('n', 5), check('old', 'present'), atLeast('n', 6)];
  const failed = await via(1).transact({ checks, mutations: [add('n', 1), put('a', '2'), put('new', '')] });
  expect(failed).toEqual({ applied: false, failedCheck: 1, revisions: [], replayed: false, counts: [] });
  expect(await read('a', 'n', 'old', 'a')).toEqual(['1', '5', undefined, '1']);
  // Locking a key doesn't change its revision.
  expect((await via().transact({ checks: [check('a', revisions[0] ?? 0), check('new', 0)] })).applied).toBe(
    true,
  );
  expect(await scanned()).toEqual(['a', 'n']);
  expect(await scanned(ScanRequest_Content.CONTENT_GROUPS)).toEqual([]);
});

test("an upper bound doesn't mistake another kind of value for zero", async () => {
  await cluster.put('n1', 'bank:plain', '500');
  const changes = [{ path: ['views'], change: { $case: 'countUp', value: '500' } as const }];
  await via().update({ key: key('map'), changes });
  const checks = [atMost('plain', 9), atMost('map', 9, 'views'), atMost('map', 9, 'likes'), atMost('new', 9)];
  const results = await Promise.all(checks.map((each) => via().transact({ checks: [each] })));
  expect(results.map(({ applied }) => applied)).toEqual([false, false, true, true]);
});

test('a request ID cannot be reused with another TTL', async () => {
  const send = (number: number, expiry: object) =>
    via(number).transact({ mutations: [put('a', '1', expiry)], ...withId(1) });
  await send(0, ttl(60));
  expect(await send(1, ttl(60))).toMatchObject({ applied: true, replayed: true });
  for (const other of [ttl(61), {}, { expiry: { $case: 'never', value: true } }])
    await expect(send(2, other)).rejects.toMatchObject({
      detail: { reason: ErrorReason.ERROR_REASON_REQUEST_ID_REUSED },
    });
});

test('a mutation of the wrong type fails the whole transaction', async () => {
  await via().transact({ mutations: [put('text', 'x')] });
  for (const node of [0, 1, 2])
    await expect(via(node).transact({ mutations: [add('n', 1), add('text', 1)] })).rejects.toMatchObject({
      message: expect.stringContaining('mutations[1]: the key holds a plain value'),
      detail: {
        reason: ErrorReason.ERROR_REASON_TYPE_MISMATCH,
        writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
      },
    });
  expect(await read('n', 'text')).toEqual([undefined, 'x']);
});

test('a retry returns the first outcome, even if the check would now pass', async () => {
  const early = { ...transfer('a', 'b', 1), ...withId(1) };
  expect((await via().transact(early)).applied).toBe(false);
  const deposit = { mutations: [add('a', 5)], ...withId(2) };
  const copies = await Promise.all([0, 1, 2].map((node) => via(node).transact(deposit)));
  expect(copies.map(({ replayed }) => replayed).sort()).toEqual([false, true, true]);
  expect(await via(1).transact(early)).toMatchObject({ applied: false, failedCheck: 0, replayed: true });
  await expect(via().transact({ ...deposit, mutations: [add('b', 5)] })).rejects.toThrow('already used');
  expect(await read('a', 'b')).toEqual(['5', undefined]);
});

test('opposing transfers, single updates and consistent reads of the same keys all succeed', {
  tags: 'slow',
}, async () => {
  await via().transact({ mutations: [add('a', 100), add('b', 100)] });
  const clients = names(12).map(async (_, client) => {
    for (let round = 0; round < 6; round++)
      await via(client).transact(client % 2 === 0 ? transfer('a', 'b', 1) : transfer('b', 'a', 2));
  });
  await cluster.during(Promise.all(clients), 1, async () => {
    const [a, b] = await read('a', 'b');
    expect(Number(a) + Number(b)).toBe(200);
    await via().update({ key: key('a'), changes: increment('visits') });
  });
  expect(await read('a', 'b')).toEqual(['136', '64']);
});

test.each([
  ['checking', { checks: [check('lock', 'present')] }],
  ['locking', { checks: [check('lock', 'absent')], mutations: [put('lock', '', ttl(9))] }],
])('%s a key neither extends nor shortens its TTL', { tags: 'slow' }, async (_, request) => {
  await via().transact({ mutations: [put('lock', '', ttl(1))] });
  const startMs = cluster.nowMs;
  const { applied } = await via().transact(request);
  while ((await via().transact(request)).applied === applied) await cluster.advance(5);
  expect(cluster.nowMs - startMs).toBeCloseTo(1_000, -2);
});

test('one touch keeps all attached keys alive, and they vanish with the lease', async () => {
  const lease = await grant(5);
  await via().transact({
    lease,
    mutations: ['a', 'b', 'c', 'kept', 'detached'].map((name) => put(name, '1')),
  });
  await cluster.put('n2', 'bank:detached', '2');
  await cluster.put('n2', 'bank:kept', '2', { expiry: { $case: 'keepExpiry', value: true } });
  await expect(via().touch({ key: key('a'), ...ttl(9) })).rejects.toThrow('touch the lease key');
  await via().touch({ key: lease.key, ...ttl(8) });
  await cluster.advance(6_000);
  const { results } = await via().transactGet({ keys: [key('a'), lease.key] });
  expect(results[0]?.versions[0]?.expireTime).toEqual(results[1]?.versions[0]?.expireTime);
  expect(await scanned()).toEqual(['a', 'b', 'c', 'detached', 'kept', 'lease']);

  await cluster.advance(2_100);
  expect(await cluster.get('n3', 'bank:a')).toEqual([]);
  expect((await via().transact({ checks: [check('b', 'absent')] })).applied).toBe(true);
  expect(await scanned()).toEqual(['detached']);
  expect(await via().transact({ lease, mutations: [put('a', '3')] })).toEqual({
    applied: false,
    revisions: [],
    counts: [],
    replayed: false,
  });
});

test('a lease key needs a TTL of its own', async () => {
  const { revisions } = await via().transact({ lease: await grant(60), mutations: [put('attached', '')] });
  const { revision = 0 } = await cluster.put('n1', 'bank:permanent', '');
  for (const lease of [
    { key: key('attached'), revision: revisions[0] ?? 0 },
    { key: key('permanent'), revision },
  ])
    await expect(via().transact({ lease, mutations: [put('a', '')] })).rejects.toThrow(
      'lease.key: must have a TTL',
    );
});

test('an attached key that is never read again is garbage-collected after its lease', {
  tags: 'slow',
}, async () => {
  await via().transact({ lease: await grant(5), mutations: [put('a', '1')] });
  expect(cluster.holders('bank:a')).not.toEqual([]);
  await cluster.advance(60_000);
  await cluster.until(() => cluster.holders('bank:a').length === 0);
});
