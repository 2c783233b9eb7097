/** Conditions, revisions, retries and locks in a linearizable bucket on three nodes. */

import { status } from '@grpc/grpc-js';
import { beforeEach, expect, test } from 'vitest';
import { AskOwner_Step } from '../../../src/gen/kindred/peer/v1/peer.ts';
import {
  GetResponse_State as KeyState,
  GetWriteOutcomeResponse_Outcome as Outcome,
} from '../../../src/gen/kindred/v1/kv.ts';
import { ErrorReason, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { ballotOf, collect, ifAbsent, increment, keyOf, names, ttl, valuesOf } from './harness/requests.ts';
import { locks } from './harness/settings.ts';
import { SimulatedCluster } from './harness/simulated-cluster.ts';

const name = 'locks:k';
const key = keyOf(name);
const ifRevision = (value = 0) => ({ condition: { test: { $case: 'revision', value } } }) as const;
const withContext = (value: Uint8Array) => ({ causality: { $case: 'context', value } }) as const;
let cluster: SimulatedCluster;

beforeEach(async () => {
  cluster = await SimulatedCluster.start({ buckets: [locks] });
});

test('exactly one of many conditional puts wins, and all nodes return its value', async () => {
  const values = names(30, 'v');
  const puts = await Promise.all(
    values.map((value, index) => cluster.put(`n${(index % 3) + 1}`, name, value, ifAbsent)),
  );
  const winners = values.filter((_, index) => puts[index]?.applied);
  expect(winners).toHaveLength(1);
  for (const { keyValue } of cluster.nodes) {
    const read = await keyValue.get({ key });
    expect(valuesOf(read)).toEqual(winners);
    expect(read.revision).toBe(puts.find(({ applied }) => applied)?.revision);
  }
});

test('revisions increase across deletions, and a failed condition returns the current state', async () => {
  const read = () => cluster.node('n1').keyValue.get({ key });
  expect(await read()).toMatchObject({ state: KeyState.STATE_ABSENT, revision: 0 });
  const { revision: first = 0 } = await cluster.put('n1', name, '1', ifRevision(0));
  const { revision: second = 0 } = await cluster.put('n2', name, '2', ifRevision(first));
  expect(second).toBeGreaterThan(first);

  const late = await cluster.put('n3', name, '3', { ...ifRevision(first), returnCurrent: true });
  expect(late).toMatchObject({ applied: false, revision: second, current: { state: KeyState.STATE_FOUND } });

  const condition = { test: { $case: 'data', value: Buffer.from('2') } } as const;
  const { applied, revision } = await cluster.delete('n3', name, { condition });
  expect(applied).toBe(true);
  expect(revision).toBeGreaterThan(second);
  expect(await read()).toMatchObject({ state: KeyState.STATE_ABSENT, revision });
});

test('a context acts as a condition, and a stale context is an error', async () => {
  const { context } = await cluster.put('n1', name, '1');
  await cluster.put('n2', name, '2', withContext(context));
  const failure = await cluster.put('n1', name, '3', withContext(context)).catch((error) => error);
  expect(failure).toMatchObject({
    code: status.FAILED_PRECONDITION,
    detail: {
      reason: ErrorReason.ERROR_REASON_CONFLICT,
      writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
    },
  });
  expect((await cluster.put('n1', name, '3', withContext(failure.detail.context))).applied).toBe(true);
});

test('applies a retry once, even through another node', async () => {
  const requestId = Buffer.alloc(16, 1);
  const { revision } = await cluster.put('n1', name, '1', { ...ifAbsent, options: { requestId } });
  const retry = await cluster.put('n2', name, '1', { ...ifAbsent, options: { requestId, retry: true } });
  expect(retry).toMatchObject({ applied: true, revision, report: { replayed: true } });
  const { outcome } = await cluster.node('n2').keyValue.getWriteOutcome({ key, requestId });
  expect(outcome).toBe(Outcome.OUTCOME_APPLIED);
});

test.each(['with', 'without'])('concurrent increments %s request IDs each count once', async (kind) => {
  const updates = cluster.nodes.flatMap(({ id, keyValue }) =>
    names(20, id).map((request) => {
      const options = kind === 'with' ? { requestId: Buffer.from(request.padEnd(16)) } : {};
      return keyValue.update({ key, changes: increment(), options });
    }),
  );
  await Promise.all(updates);
  expect(await cluster.get('n1', name)).toEqual(['60']);
});

test('applies a running total once, even if it is sent repeatedly through different nodes', async () => {
  const send = (via: string, writerId: Uint8Array, sequence: number, total: string) => {
    const change = { $case: 'runningTotal', value: { writerId, sequence, total } } as const;
    return cluster.node(via).keyValue.update({ key, changes: [{ change }] });
  };
  const { writerId = Buffer.alloc(0), value } = await send('n1', Buffer.alloc(0), 0, '0');
  expect(value?.count).toBe('0');

  const responses = await Promise.all(
    [...cluster.ids, ...cluster.ids].map((id) => send(id, writerId, 1, '5')),
  );
  expect(responses.map((response) => response.value?.count)).toEqual(Array(6).fill('5'));
  expect(responses.filter(({ report }) => !report?.replayed)).toHaveLength(1);

  // The client's third total undoes what its second one added.
  await send('n2', writerId, 2, '9');
  expect((await send('n3', writerId, 3, '6')).value?.count).toBe('6');
  const late = await send('n1', writerId, 2, '9');
  expect(late).toMatchObject({ value: { count: '6' }, report: { replayed: true } });
});

test('batches support conditions, and leave the replicas identical', async () => {
  const { keyValue } = cluster.node('n1');
  const keys = names(50, name).map(keyOf);
  const createAll = async (text: string): Promise<unknown[]> => {
    const options = { requestId: Buffer.from(text.padEnd(16)) };
    const put = { value: { data: Buffer.from(text) }, options, ...ifAbsent };
    const mutations = keys.map((key) => ({ op: { $case: 'put', value: { key, ...put } } as const }));
    const items = await collect(keyValue.batchWrite({ mutations }));
    return items.map(({ result }) => (result?.$case === 'put' ? result.value.applied : result));
  };
  for (const text of ['first', 'first', 'second', 'second'])
    expect(await createAll(text)).toEqual(Array(50).fill(text === 'first'));
  const reads = await collect(keyValue.batchGet({ keys }));
  expect(reads.flatMap(({ result }) => result && valuesOf(result))).toEqual(Array(50).fill('first'));

  const { diagnostic } = cluster.node('n2');
  await cluster.eventually(async () => {
    const divergence = await diagnostic.measureDivergence({ bucket: 'locks' });
    expect(divergence).toMatchObject({ sampled: 50, divergent: 0, unknown: 0 });
  });
  const { merged } = await diagnostic.inspectKey({ key: keys[0], includeData: true });
  expect(merged).toMatchObject([{ body: { value: { data: Buffer.from('first') } } }]);
});

test.each(['crashes', 'hangs'])('another node takes over when the leader %s', async (fault) => {
  const before = await cluster.put('n1', name, 'before');
  const leader = cluster.node(before.report?.coordinator ?? '');
  if (fault === 'crashes') leader.kill();
  else leader.process.suspend();

  const after = await cluster.eventually(() => cluster.put(leader.id === 'n1' ? 'n2' : 'n1', name, 'after'));
  expect(ballotOf(after)).toBeGreaterThan(ballotOf(before));

  leader.process.resume();
  await cluster.start(leader.id);
  expect(await cluster.get(leader.id, name)).toEqual(['after']);
});

test('a read does not return a write that only a minority has accepted', async () => {
  const leader = (await cluster.put('n1', name, 'committed')).report?.coordinator ?? '';
  await cluster.inSync(name);
  cluster.hold(
    ({ from, call }) =>
      from === leader && call.$case === 'askOwner' && call.value.step === AskOwner_Step.STEP_STORE,
  );
  const write = cluster.put(leader, name, 'undecided');
  await cluster.until(async () => (await cluster.divergent([name])).length === 1);

  const outcomes = Promise.allSettled([write, ...cluster.ids.map((via) => cluster.get(via, name))]);
  await cluster.advance(100);
  await cluster.kill(leader);
  expect(await outcomes).not.toContainEqual({ status: 'fulfilled', value: ['undecided'] });
  for (const { id } of cluster.running) expect(await cluster.get(id, name)).toEqual(['committed']);
});

test('a clock step neither frees a held lock nor keeps an abandoned one', async () => {
  const acquire = async (lock: string, seconds: number) =>
    (await cluster.put('n1', lock, 'holder', { ...ifAbsent, ...ttl(seconds) })).applied;
  const twentyMinutesMicros = 1_200_000_000;

  expect(await acquire('locks:held', 600)).toBe(true);
  for (const { process } of cluster.nodes) process.clock.jump(twentyMinutesMicros);
  expect(await acquire('locks:held', 600)).toBe(false);

  expect(await acquire('locks:abandoned', 1)).toBe(true);
  for (const { process } of cluster.nodes) process.clock.jump(-twentyMinutesMicros);
  await cluster.until(async () => (await cluster.get('n1', 'locks:abandoned')).length === 0);
  expect(await acquire('locks:abandoned', 1)).toBe(true);
});
