/** Every put and delete leaves one entry in the record of its key, and the entries go when they should. */

// @module-tag slow

import { describe, expect, test } from 'vitest';
import { keyHistory, previousState, stateAtTime } from '../../../src/core/history/key-history.ts';
import { Value } from '../../../src/gen/kindred/v1/types.ts';
import { fromThisNode } from '../../../src/key-value/operation.ts';
import { readRecord } from '../../../src/key-value/read-record.ts';
import { add, bank, check, put, remove, withGeneratedId, withId } from '../../support/transaction-parts.ts';
import { addIdentities, as } from './harness/identities.ts';
import { at, collect, increment, keyOf, textOf, ttl } from './harness/requests.ts';
import { type Settings, shortGrace } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

let cluster: SimulatedCluster;

async function historyOf(name: string, via = cluster.anyNode.id) {
  const { node } = cluster.node(via).server.parts.keyValue;
  const how = fromThisNode(node.env.clock.monotonicMs() + 5_000);
  const read = await cluster.wait(readRecord({ key: keyOf(name), options: undefined }, how, node));
  return keyHistory(read.record, read.key.bucket, read.nowMicros);
}

const dataOf = ({ value }: { readonly value: Uint8Array | undefined }) =>
  value ? textOf(Value.decode(value).data) : 'deleted';
const values = async (name: string, via?: string) => (await historyOf(name, via)).entries.map(dataOf);
const authors = async (name: string) =>
  (await historyOf(name)).entries.map((entry) => `${textOf(entry.author)} ${dataOf(entry)}`);
const isOnDisk = (name: string, text: string) =>
  cluster.nodes.some((node) => textOf(node.stored(name)).includes(text));
const plain = (text: string) => ({ data: Buffer.from(text) });

async function exported(bucket: string) {
  const request = {
    range: { bucket },
    includeRecentDeadKeys: true,
    omitExpired: true,
    wholeTransactions: true,
  };
  return (await collect(cluster.anyNode.exports.export(request))).flatMap(({ records }) => records);
}

async function importInto(bucket: string, saved: Awaited<ReturnType<typeof exported>>) {
  async function* messages() {
    yield { records: saved.map((record) => ({ ...record, key: { ...record.key, bucket } })) };
  }
  return (await collect(cluster.anyNode.exports.import(messages(), as('ben')))).flatMap(
    ({ failures }) => failures,
  );
}

describe.for(['siblings', 'last-write-wins', 'linearizable'])('%s', (policy) => {
  async function start(settings: Settings, options: ClusterOptions = {}): Promise<void> {
    const buckets = ['default', 'copy'].map((name) => ({ name, conflict_policy: policy, ...settings }));
    cluster = await SimulatedCluster.start({ buckets, ...options });
    await cluster.until(() => cluster.running.every(({ server }) => server.parts.version.isUpgraded));
  }
  const set = (settings: Record<string, string>) =>
    cluster.anyNode.admin.updateBucket({ name: 'default', settings });

  test('each write has one entry with its author, through any node and through retries', async () => {
    await start({ history: 9 }, { nodes: 4 });
    await addIdentities(cluster);
    const key = keyOf('k');
    for (const { id, keyValue } of cluster.nodes) await keyValue.put({ key, value: plain(id) }, as('ann'));
    for (const [attempt, { keyValue }] of cluster.nodes.entries())
      await keyValue.delete({ key, options: { ...withId(1).options, retry: attempt > 0 } }, as('ben'));
    const mutations = [{ op: { $case: 'put', value: { key, value: plain('batch') } } } as const];
    await collect(cluster.anyNode.keyValue.batchWrite({ mutations }, as('ben')));
    await cluster.anyNode.keyValue.touch({ key, ...ttl(600) });
    await cluster.put('n2', 'k', 'last');
    expect(await authors('k')).toEqual([
      ' last',
      'ben batch',
      'ben deleted',
      'ann n4',
      'ann n3',
      'ann n2',
      'ann n1',
    ]);
    await cluster.inSync('k');
    expect(cluster.nodes.map((node) => textOf(node.stored('k')).split('last').length - 1).sort()).toEqual([
      0, 1, 1, 1,
    ]);
  });

  test('the value from before the setting is the previous state, and the limits say why they cut', async () => {
    await start({});
    await cluster.put('n1', 'k', 'old');
    await set({ history: '3' });
    expect((await cluster.anyNode.buckets.getBucket({})).bucket).toMatchObject({
      history: 3,
      historyAge: { seconds: 604_800 },
    });
    await cluster.put('n2', 'k', 'a');
    expect(previousState(await historyOf('k'))).toMatchObject({
      entries: [{ value: Value.encode(Value.create(plain('old'))).finish() }],
    });
    expect(stateAtTime(await historyOf('other'), 1)).toEqual({ kind: 'out-of-reach' });
    for (const text of 'bcd') await cluster.put('n3', 'k', text);
    expect([await values('k'), (await historyOf('k')).cut]).toEqual([['d', 'c', 'b'], 'count']);
    for (const text of 'xyz') await cluster.put('n1', 'k', text.repeat(600_000));
    expect([(await values('k')).map((text) => text[0]), (await historyOf('k')).cut]).toEqual([
      ['z', 'y'],
      'bytes',
    ]);
  });

  test('an entry disappears when its value would have expired, which a touch has changed', async () => {
    await start({ history: 9 });
    await cluster.put('n1', 'k', 'short', ttl(2));
    await cluster.put('n1', 'k', 'touched', ttl(2));
    await cluster.anyNode.keyValue.touch({ key: keyOf('k'), ...ttl(10) });
    await cluster.put('n2', 'k', 'last', ttl(12));
    await cluster.advance(5_000);
    expect(await values('k')).toEqual(['last', 'touched']);
    await cluster.advance(10_000);
    expect(await values('k')).toEqual([]);
    await cluster.put('n3', 'k', 'new');
    expect(previousState(await historyOf('k'))).toEqual({ kind: 'known', entries: [] });
    await cluster.inSync('k');
    expect(isOnDisk('k', 'touched')).toBe(false);
  });

  test('a tombstone stays until its entries have aged out, and old entries leave the disk', async () => {
    const settings = { ...shortGrace, anti_entropy: { interval_ms: 2_000, rebuild_interval_ms: 20_000 } };
    await start({ history: 9, history_ms: 90_000 }, { settings });
    for (const name of ['quiet', 'gone', 'copy:off'])
      for (const text of ['first', 'second']) await cluster.put('n1', name, text);
    await cluster.delete('n1', 'gone');
    await cluster.anyNode.admin.updateBucket({ name: 'copy', settings: { history: '' } });
    await cluster.advance(85_000);
    expect(await values('gone')).toEqual(['deleted', 'second', 'first']);
    expect([isOnDisk('quiet', 'first'), isOnDisk('copy:off', 'first')]).toEqual([true, false]);
    await cluster.advance(6_000);
    expect(await values('quiet')).toEqual(['second']);
    await cluster.advance(60_000);
    await cluster.until(() => cluster.holders('gone').length === 0 && !isOnDisk('quiet', 'first'));
  });

  test('a purged value is gone, even if a stale replica returns', async () => {
    await start({ history: 9 }, { settings: { anti_entropy: { interval_ms: 20_000 } } });
    const key = keyOf('k');
    await cluster.put('n1', 'k', 'secret 1');
    const retried = { key, value: plain('secret 2'), returnPrevious: true, ...withId(1) };
    await cluster.anyNode.keyValue.put(retried);
    await cluster.inSync('k');
    await cluster.stop('n3');
    await cluster.put('n1', 'k', 'secret 3');
    const purge = cluster.delete('n1', 'k', { purge: true });
    // Only a linearizable bucket never reads from a single replica.
    await (policy === 'linearizable' ? purge : expect(purge).rejects.toThrow('the purge was applied'));
    const repairs = cluster.hold(({ to, call }) => to === 'n3' && /^merge/.test(call.$case));
    await cluster.start('n3');
    const { replicas, merged } = await cluster.anyNode.diagnostic.inspectKey({ key, includeData: true });
    for (const { body } of [...merged, ...replicas.flatMap(({ versions }) => versions)])
      expect(body?.$case === 'value' ? textOf(body.value.data) : '').toBe('');
    repairs.release();
    expect([await values('k', 'n3'), (await historyOf('k')).cut]).toEqual([['deleted'], 'purge']);
    await expect(cluster.anyNode.keyValue.put(retried)).rejects.toThrow('was applied');
    for (const { history } of await exported('default')) expect(textOf(history)).not.toContain('secret');
    await cluster.inSync('k');
    expect(isOnDisk('k', 'secret')).toBe(false);
  });

  test('a restore keeps the entries, and an import without a history names its caller', async () => {
    await start({ history: 9 });
    await addIdentities(cluster);
    for (const name of ['k', 'gone'])
      for (const text of 'ab')
        await cluster.anyNode.keyValue.put({ key: keyOf(name), value: plain(text) }, as('ann'));
    await cluster.delete('n1', 'gone');
    const saved = await exported('default');
    for (const _attempt of [1, 2]) expect(await importInto('copy', saved)).toEqual([]);
    expect(await authors('copy:k')).toEqual(['ann b', 'ann a']);
    expect(await authors('copy:gone')).toEqual([' deleted', 'ann b', 'ann a']);
    const live = saved.filter(({ key }) => textOf(key?.key) === 'k');
    const bare = live.map((record) => ({ ...record, key: keyOf('plain'), history: undefined }));
    for (const _attempt of [1, 2]) expect(await importInto('copy', bare)).toEqual([]);
    expect(await authors('copy:plain')).toEqual(['ben b']);
    const corrupt = live.map((record) => ({ ...record, history: Uint8Array.of(1, 2, 0, 4) }));
    expect(await importInto('copy', corrupt)).toMatchObject([
      { status: { message: expect.stringContaining('corrupt') } },
    ]);
  });

  test('a restore keeps the entries of a key that holds a CRDT', async () => {
    await start({ history: 9 });
    await cluster.put('n1', 'k', 'a');
    await cluster.delete('n1', 'k');
    await cluster.anyNode.keyValue.update({ key: keyOf('k'), changes: increment() });
    const saved = await exported('default');
    for (const _attempt of [1, 2]) expect(await importInto('copy', saved)).toEqual([]);
    expect([await values('copy:k'), (await historyOf('copy:k')).hasCrdt]).toEqual([['deleted', 'a'], true]);
  });

  test('a deleted key counts toward the storage quota until it is purged', async () => {
    await start({ history: 9 });
    const quota = { bucket: 'default', storedBytes: 50_000 };
    await cluster.anyNode.access.changeAccess({
      changes: [{ change: { $case: 'bucketQuota', value: quota } }],
    });
    const isFull = () => cluster.anyNode.server.parts.storedBytes.isFull('default');
    await cluster.put('n1', 'k', 'v'.repeat(100_000));
    await cluster.delete('n1', 'k');
    await cluster.advance(10_000);
    await cluster.until(isFull);
    await cluster.delete('n1', 'k', { purge: true });
    await cluster.until(() => !isFull());
  });

  test('the state before the deletion of a CRDT is unknown', async () => {
    await start({ history: 9 });
    await cluster.put('n1', 'k', 'a');
    await cluster.delete('n1', 'k');
    await cluster.anyNode.keyValue.update({ key: keyOf('k'), changes: increment() });
    await cluster.delete('n1', 'k');
    expect(await values('k')).toEqual(['deleted', 'deleted', 'a']);
    expect(previousState(await historyOf('k'))).toEqual({ kind: 'out-of-reach' });
  });
});

test.for(['siblings', 'last-write-wins'])(
  '%s: no replica has a value once its purge has succeeded',
  async (policy) => {
    cluster = await SimulatedCluster.start({
      buckets: [{ name: 'default', conflict_policy: policy, history: 9 }],
    });
    const purge = (number: number) => cluster.delete('n1', 'k', { purge: true, ...withId(number) });
    await cluster.put('n1', 'k', 'secret 1', at('all'));
    const merges = cluster.hold(({ to, call }) => to === 'n3' && /^merge/.test(call.$case));
    await expect(purge(1)).rejects.toThrow('the purge was applied, but not every replica has confirmed it');
    merges.release();
    await purge(1);
    expect(isOnDisk('k', 'secret')).toBe(false);

    for (const [number, holder] of ['n2', 'n3'].entries()) {
      const copies = cluster.hold(({ from, call }) => from === holder && /^merge/.test(call.$case));
      await cluster.put(holder, 'k', 'secret on one replica', at('one'));
      await purge(2 + number);
      expect(isOnDisk('k', 'secret')).toBe(false);
      copies.release();
    }
  },
);

test("a retried purge fails if a replica has returned with a value that the purge didn't see", async () => {
  cluster = await SimulatedCluster.start({ buckets: [{ name: 'default', history: 9 }] });
  const purge = (number: number) => cluster.delete('n1', 'k', { purge: true, ...withId(number) });
  const calls = cluster.hold(({ from, call }) => from === 'n3' && /^merge/.test(call.$case));
  await cluster.put('n3', 'k', 'secret', at('one'));
  await cluster.stop('n3');
  await expect(purge(1)).rejects.toThrow('the purge was applied, but');
  await cluster.start('n3');
  await expect(purge(1)).rejects.toThrow('with a new request ID');
  calls.release();
  await purge(2);
  expect(isOnDisk('k', 'secret')).toBe(false);
});

test('a purge erases the value even if blind writes add siblings', async () => {
  cluster = await SimulatedCluster.start({ buckets: [{ name: 'default', blind_write: 'add-sibling' }] });
  await cluster.put('n1', 'k', 'secret', at('all'));
  await cluster.delete('n1', 'k', { purge: true });
  expect(isOnDisk('k', 'secret')).toBe(false);
});

test('the entry of an attached value expires with its lease, whichever write replaces it', async () => {
  cluster = await SimulatedCluster.start({ buckets: [{ ...bank, history: 20 }] });
  const { keyValue } = cluster.anyNode;
  const { dot } = await cluster.put('n1', 'bank:lease', '', ttl(30));
  const lease = { key: keyOf('bank:lease'), revision: dot?.counter ?? 0 };
  const names = ['put', 'replaced', 'removed'];
  await keyValue.transact({ mutations: names.map((name) => put(name, 'old')), lease, ...withId(1) });
  await cluster.put('n2', 'bank:put', 'new');
  await keyValue.transact({ mutations: [put('replaced', 'new'), remove('removed')], ...withGeneratedId(2) });
  const histories = async () => [
    await values('bank:put'),
    await values('bank:replaced'),
    await values('bank:removed'),
  ];
  await cluster.advance(20_000);
  expect(await histories()).toEqual([
    ['new', 'old'],
    ['new', 'old'],
    ['deleted', 'old'],
  ]);
  await cluster.advance(11_000);
  expect(await histories()).toEqual([['new'], ['new'], ['deleted']]);
});

test('last-write-wins keeps the write that it discards, the time of a backdated one, and one that only hints hold', async () => {
  const buckets = [{ name: 'default', conflict_policy: 'last-write-wins', history: 9, replication: 2 }];
  cluster = await SimulatedCluster.start({ buckets });
  await addIdentities(cluster);
  const [first = '', second = ''] = await cluster.replicas('k');
  await cluster.cut(first);
  for (const via of [first, second]) await cluster.put(via, 'k', via, at('one'));
  await cluster.heal();
  const { context } = await cluster.anyNode.keyValue.get({ key: keyOf('k') });
  await cluster.advance(10_000);
  await cluster.delete(first, 'k', { causality: { $case: 'context', value: context }, keepsLater: true });
  await cluster.stop(first, second);
  await cluster.anyNode.keyValue.put({ key: keyOf('k'), value: plain('hinted'), ...at('any') }, as('ann'));
  await cluster.start(first, second);
  await cluster.eventually(async () =>
    expect(await authors('k')).toEqual(['ann hinted', ' deleted', ` ${second}`, ` ${first}`]),
  );
  const history = await historyOf('k');
  const state = stateAtTime(history, (history.entries[1]?.writtenAt ?? 0) - 5_000_000);
  expect(state.kind === 'known' && state.entries.map(dataOf)).toEqual([second]);
});

test('a transaction adds entries only if it is applied, whichever way it commits', async () => {
  cluster = await SimulatedCluster.start({ buckets: [{ ...bank, history: 20 }] });
  await addIdentities(cluster);
  const expected: string[] = [];
  for (const [index, { keyValue }] of cluster.nodes.entries())
    for (const [way, idOf] of [withId, withGeneratedId].entries()) {
      const [number, text] = [10 * index + 2 * way, `${index}${way}`];
      await keyValue.transact({ mutations: [put('a', text), add('n', 1)], ...idOf(number) }, as('ann'));
      await keyValue.transact({
        checks: [check('a', 'absent')],
        mutations: [remove('a')],
        ...idOf(number + 1),
      });
      expected.unshift(`ann ${text}`);
    }
  await cluster.put('n1', 'bank:a', 'no', { condition: { test: { $case: 'absent', value: true } } });
  expect(await authors('bank:a')).toEqual(expected);
  expect(await authors('bank:n')).toEqual([]);
});
