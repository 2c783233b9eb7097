/** Reading a key's history, and reverting keys and ranges, in every type of bucket. */

import { randomBytes } from 'node:crypto';
import { expect, onTestFinished, test, vi } from 'vitest';
import type { Timestamp } from '../../../src/gen/google/protobuf/timestamp.ts';
import {
  type HistoryEntry,
  RevertOutcome,
  type RevertRangeRequest,
  revertOutcomeToJSON,
} from '../../../src/gen/kindred/v1/history.ts';
import { BlindWrite, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { ScannedKeyReverts } from '../../../src/history/scanned-key-reverts.ts';
import { collect, increment, keyOf, names, textOf, ttl } from './harness/requests.ts';
import { shortGrace } from './harness/settings.ts';
import { type ClusterOptions, SimulatedCluster } from './harness/simulated-cluster.ts';

const policies = ['siblings', 'last-write-wins', 'linearizable'] as const;
const { REVERT_OUTCOME_RESTORED: restored, REVERT_OUTCOME_DELETED: deleted } = RevertOutcome;
const slow = { tags: 'slow' };

async function start(
  conflict_policy: string,
  settings: object = { history: 4 },
  options: ClusterOptions = {},
) {
  const buckets = [{ name: 'default' }, { name: 'c', conflict_policy, ...settings }];
  const cluster = await SimulatedCluster.start({ nodes: 4, buckets, ...options });
  const [first = '', second = '', third = ''] = cluster.ids;
  const { history } = cluster.node(second);
  const store = {
    cluster,
    history,
    put: (key: string, value: string, more = {}) => cluster.put(first, `c:${key}`, value, more),
    get: (key: string) => cluster.get(third, `c:${key}`),
    remove: (key: string, more = {}) => cluster.delete(first, `c:${key}`, more),
    entries: async (key: string, more = {}) =>
      (await history.getHistory({ key: keyOf(`c:${key}`), ...more })).entries,
    revert: (key: string, more = {}, via = second) =>
      cluster.node(via).history.revert({ key: keyOf(`c:${key}`), ...more }),
    /** Returns a time between the earlier writes and the later ones. */
    async now(): Promise<Timestamp> {
      await cluster.advance(5);
      await cluster.put(first, 'clock', '');
      const { versions } = await cluster.node(first).keyValue.get({ key: keyOf('clock') });
      await cluster.advance(5);
      return versions[0]?.writtenAt as Timestamp;
    },
    /** Returns the outcome of each listed key. */
    async revertRange(more: Partial<RevertRangeRequest>): Promise<Record<string, string | number>> {
      const messages = await collect(
        history.revertRange({ range: { bucket: 'c' }, wholeBucket: true, ...more }),
      );
      const outcomes = messages.flatMap(({ keys }) =>
        keys.map(({ key, outcome }) => [
          textOf(key?.key),
          revertOutcomeToJSON(outcome).slice(15).toLowerCase(),
        ]),
      );
      return {
        ...Object.fromEntries(outcomes),
        unchanged: messages.reduce((sum, { unchanged }) => sum + unchanged, 0),
      };
    },
  };
  return store;
}

const shown = (entries: readonly HistoryEntry[]): string[] =>
  entries.map(({ body }) => (body?.$case === 'value' ? textOf(body.value.data) : 'deleted'));
const time = (value: Timestamp) => ({ point: { $case: 'time', value } }) as const;
const version = (value = '') => ({ point: { $case: 'version', value } }) as const;

test.for(policies)(
  '%s: a revert restores a value with its type, metadata and expiry, through any node',
  async (policy) => {
    const store = await start(policy, { history: 20, ttl_ms: 600_000 });
    const value = { data: Buffer.from('good'), contentType: 'text/plain', metadata: { team: 'red' } };
    await store.put('k', '', { value, ...ttl(3_600) });
    await store.put('forever', 'good', { expiry: { $case: 'never', value: true } });
    for (const key of ['k', 'forever']) {
      const read = async () =>
        (await store.cluster.anyNode.keyValue.get({ key: keyOf(`c:${key}`) })).versions;
      const [{ body, expireTime } = {}] = await read();
      for (const via of store.cluster.ids) {
        await store.put(key, 'bad');
        expect(await store.revert(key, {}, via)).toMatchObject({ outcome: restored, restored: [{ body }] });
        expect((await read()).map((one) => [one.body, one.expireTime])).toEqual([[body, expireTime]]);
      }
    }
    await store.put('new', 'x');
    expect(await store.revert('new', { dryRun: true })).toMatchObject({ outcome: deleted });
    expect(await store.get('new')).toEqual(['x']);
    expect(await store.revert('new')).toMatchObject({ outcome: deleted, restored: [] });
    expect(shown(await store.entries('new'))).toEqual(['deleted', 'x']);
  },
);

test.for(policies)(
  '%s: a retry does not undo the undo, even after the history has dropped it',
  async (policy) => {
    const store = await start(policy);
    for (const value of ['good', 'bad']) await store.put('k', value);
    const requestId = randomBytes(16);
    const first = await store.revert('k', { options: { requestId } });
    for (const [at, via] of store.cluster.ids.entries()) {
      const again = await store.revert('k', { options: { requestId, retry: at % 2 === 0 } }, via);
      expect(again).toMatchObject({ outcome: restored, replayed: true, revision: first.revision });
      expect(shown(again.restored)).toEqual(['good']);
    }
    expect(await store.get('k')).toEqual(['good']);
    for (const value of names(6)) await store.put('k', value);
    expect(await store.revert('k', { options: { requestId, retry: true } })).toMatchObject({
      replayed: true,
    });
    expect(await store.get('k')).toEqual(['k5']);
  },
);

test.for(policies)('%s: a revert keeps a write that it has not seen', async (policy) => {
  const store = await start(policy);
  for (const value of ['good', 'bad']) await store.put('k', value);
  const { context } = await store.history.getHistory({ key: keyOf('c:k') });
  await store.put('k', 'later');
  await expect(store.revert('k', { context })).rejects.toMatchObject({
    message: expect.stringContaining('the key has changed'),
    detail: { writeOutcome: WriteOutcome.WRITE_OUTCOME_NOT_APPLIED },
  });
  expect(await store.get('k')).toEqual(['later']);
});

test('a past state with siblings is restored as one write, which a revert undoes as a whole', async () => {
  const store = await start('siblings', { history: 20 });
  await store.put('k', 'tea');
  await store.put('k', 'milk', { causality: { $case: 'blind', value: BlindWrite.BLIND_WRITE_ADD_SIBLING } });
  const then = await store.now();
  await store.put('k', 'bad merge');
  expect(shown(await store.entries('k', { at: time(then) }))).toEqual(['milk', 'tea']);
  const options = { requestId: randomBytes(16) };
  const { context } = await store.revert('k', { options });
  expect(await store.revert('k', { options })).toMatchObject({ replayed: true });
  expect(await store.get('k')).toEqual(['milk', 'tea']);
  await store.revert('k', { context });
  expect(await store.get('k')).toEqual(['bad merge']);
});

test.for(policies)('%s: bad input gets an error that says how far the history reaches', async (policy) => {
  const store = await start(policy);
  const before = await store.now();
  await store.put('k', 'first');
  const [oldest] = await store.entries('k');
  for (const value of names(4)) await store.put('k', value);
  const future = { seconds: before.seconds + 60, nanos: 0 };
  const reach = /INVALID_ARGUMENT: (at|to): .*the history of .* reaches back to \d{4}-/;
  for (const point of [time(before), time(future), version(oldest?.version), version('nonsense')]) {
    await expect(store.entries('k', { at: point })).rejects.toThrow(reach);
    await expect(store.revert('k', { to: point })).rejects.toThrow(reach);
  }
  for (const to of [future, { seconds: 1, nanos: 0 }])
    await expect(store.revertRange({ to })).rejects.toThrow(reach);
  await expect(store.revert('typo')).rejects.toThrow('the key has no write to undo');
  await expect(store.entries('k', { at: {} })).rejects.toThrow('at: must have a time or a version');
  await expect(store.revertRange({})).rejects.toThrow('to: is required');
  await expect(store.revertRange({ to: before, wholeBucket: false })).rejects.toThrow(
    'whole_bucket: must be true',
  );
  await expect(store.revertRange({ to: before, resumeToken: randomBytes(3) })).rejects.toThrow(
    'resume_token',
  );
  const advice = /FAILED_PRECONDITION: .*kindred bucket update default --set history=20/;
  await expect(store.history.revert({ key: keyOf('k') })).rejects.toThrow(advice);
  await expect(
    store.revertRange({ to: before, range: { ...keyOf('k'), prefix: Buffer.from('k') } as never }),
  ).rejects.toThrow(advice);
  expect(await store.get('k')).toEqual(['k3']);
});

test.for(policies)(
  '%s: a range returns to a time, and keys whose state is unknown stay as they are',
  async (policy) => {
    const store = await start(policy);
    const { keyValue } = store.cluster.anyNode;
    for (const key of ['same', 'changed', 'deleted', 'hot', 'purged', 'later']) await store.put(key, 'good');
    await store.put('expired', 'good', ttl(1));
    for (const key of ['counter', 'former counter'])
      await keyValue.update({ key: keyOf(`c:${key}`), changes: increment() });
    const to = await store.now();
    for (const key of ['deleted', 'former counter']) await store.remove(key);
    await store.remove('purged', { purge: true });
    for (const key of ['changed', 'new', 'purged', 'expired', 'former counter']) await store.put(key, 'bad');
    for (const value of names(4)) await store.put('hot', value);
    const writtenBefore = await store.now();
    await store.put('later', 'wanted');
    await store.cluster.advance(2_000);
    const unknown = ['hot', 'purged', 'expired', 'counter', 'former counter'];
    const skipped = {
      later: 'changed_since',
      ...Object.fromEntries(unknown.map((key) => [key, 'out_of_reach'])),
    };
    const outcomes = { changed: 'restored', deleted: 'restored', new: 'deleted', ...skipped, unchanged: 1 };
    expect(await store.revertRange({ to, writtenBefore, dryRun: true })).toEqual(outcomes);
    expect(await store.revertRange({ to, writtenBefore })).toEqual(outcomes);
    expect(await store.revertRange({ to, writtenBefore })).toEqual({ ...skipped, unchanged: 4 });
    const values = [];
    for (const key of ['changed', 'deleted', 'new', 'later', ...unknown])
      values.push((await store.get(key)).join());
    expect(values).toEqual(['good', 'good', '', 'wanted', 'k3', 'bad', 'bad', '1', 'bad']);
  },
);

test.for(policies)('%s: undoing only deletions keeps the writes before and after them', async (policy) => {
  const store = await start(policy);
  for (const key of ['plain', 'updated', 'recreated', 'gone']) await store.put(key, 'old');
  await store.remove('gone');
  const to = await store.now();
  for (const key of ['updated', 'created']) await store.put(key, 'newer');
  const { operations } = store.cluster.anyNode;
  await operations.startDelete({ range: { bucket: 'c' }, wholeBucket: true });
  await store.cluster.until(
    async () => (await operations.listOperations({})).operations[0]?.counters['keys_deleted'] === 4,
  );
  for (const key of ['recreated', 'fresh']) await store.put(key, 'newest');
  expect(await store.revertRange({ to, deletionsOnly: true })).toEqual({
    ...{ plain: 'restored', updated: 'restored', created: 'restored' },
    ...{ recreated: 'changed_since', unchanged: 2 },
  });
  const values = [];
  for (const key of ['plain', 'updated', 'created', 'recreated', 'fresh', 'gone'])
    values.push((await store.get(key)).join());
  expect(values).toEqual(['old', 'newer', 'newer', 'newest', 'newest', '']);
});

test.for(policies)('%s: a key is not deleted because its past predates the history', slow, async (policy) => {
  const store = await start(policy, {}, { settings: shortGrace });
  for (const key of ['kept', 'overwritten', 'collected']) await store.put(key, 'good');
  const to = await store.now();
  await store.put('overwritten', 'unrecorded');
  await store.remove('collected');
  await store.cluster.until(() => store.cluster.holders('c:collected').length === 0);
  await store.cluster.anyNode.admin.updateBucket({ name: 'c', settings: { history: '4' } });
  await store.cluster.settled();
  for (const key of ['kept', 'overwritten', 'collected']) await store.put(key, 'bad');
  const outcomes = { kept: 'restored', overwritten: 'out_of_reach', collected: 'out_of_reach', unchanged: 0 };
  expect(await store.revertRange({ to })).toEqual(outcomes);
  expect(await store.get('collected')).toEqual(['bad']);
});

test.for(policies)(
  '%s: a revert of a range resumes on another node, and keeps the writes since it began',
  slow,
  async (policy) => {
    const store = await start(policy, { history: 4 }, { regions: { eu: 3, us: 3 }, roundTripMs: 20 });
    const keys = names(12);
    for (const key of keys) await store.put(key, 'good');
    const to = await store.now();
    for (const key of keys) await store.remove(key);
    const request = { range: { bucket: 'c' }, wholeBucket: true, to };
    let resumeToken: Uint8Array = new Uint8Array();
    for await (const message of store.history.revertRange(request)) {
      resumeToken = message.resumeToken;
      break;
    }
    await store.cluster.advance(1_000);
    const last = keys.toSorted().at(-1) as string;
    await store.put(last, 'wanted');
    const other = store.cluster.node('us1').history;
    const end = (await collect(other.revertRange({ ...request, resumeToken }))).at(-1);
    expect(end?.done).toBe(true);
    const changed = { ...request, resumeToken: end?.resumeToken ?? resumeToken, deletionsOnly: true };
    await expect(collect(other.revertRange(changed))).rejects.toThrow('resume_token');
    for (const key of keys) expect(await store.get(key)).toEqual([key === last ? 'wanted' : 'good']);
  },
);

test('no resume token skips a page that has ended early', slow, async () => {
  const store = await start('last-write-wins');
  const to = await store.now();
  for (const key of names(8)) await store.put(key, 'v'.repeat(500_000));
  // A page ends like this if a key of a later page fails while one of its own keys waits for a retry.
  const pages = vi.spyOn(ScannedKeyReverts.prototype, 'revertAll').mockResolvedValueOnce(undefined);
  onTestFinished(() => pages.mockRestore());
  const tokens = new Set<string>();
  const read = async (): Promise<void> => {
    for await (const { resumeToken } of store.history.revertRange({
      range: { bucket: 'c' },
      wholeBucket: true,
      to,
    }))
      tokens.add(resumeToken.join());
  };
  await read();
  expect(pages.mock.calls.length).toBeGreaterThan(1);
  expect(tokens.size).toBe(1);
});
