/** A backup has no request history, so a recently written key has a gap in the cluster that restores it. */

import { describe, expect, test } from 'vitest';
import { backupRequest } from '../../../src/backup/cluster-facts.ts';
import { requestsMax } from '../../../src/core/linearizable/applied-requests.ts';
import { retryWindowMs } from '../../../src/core/linearizable/request-history.ts';
import { Mutation } from '../../../src/gen/kindred/v1/kv.ts';
import { ErrorReason, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { previousRelease, releaseCommits } from '../../../tools/releases.ts';
import { withGeneratedId, withId } from '../../support/transaction-parts.ts';
import { releasedProgram, thisRelease } from '../world/node-program.ts';
import { collect, increment, keyOf, names, textOf, ttl } from './harness/requests.ts';
import { policies, slow, start } from './harness/rewound-bucket.ts';
import { noAntiEntropy } from './harness/settings.ts';

type Store = Awaited<ReturnType<typeof start>>;

const backup = backupRequest('b', {});
const marked = (number: number, retry: boolean) => ({ options: { ...withId(number).options, retry } });
const forgotten = {
  detail: {
    reason: ErrorReason.ERROR_REASON_REQUEST_FORGOTTEN,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN,
  },
};

async function restoreOf(
  original: Store,
  policy: (typeof policies)[number],
  { delayMs = 0, request = backup }: { delayMs?: number; request?: object } = {},
): Promise<Store> {
  await original.backUp(request);
  const nowMicros = ({ cluster }: Store): number => cluster.node('n1').process.clock.wallMicros();
  const savedMicros = nowMicros(original);
  const restored = await start(policy);
  await restored.cluster.advance(Math.max(1, (savedMicros - nowMicros(restored)) / 1_000) + delayMs);
  restored.saved(original.saved());
  await restored.restore();
  return restored;
}

describe.for(policies)('in a restored %s bucket', (policy) => {
  async function restored(): Promise<Store> {
    const original = await start(policy);
    await original.put('value', 'old', withId(1));
    await original.touch('value', { ...ttl(3_600), ...withId(2) });
    await original.remove('value', withId(3));
    await original.put('value', 'new');
    await original.update('count', increment(), withId(4));
    for (const [at] of names(2 * requestsMax).entries())
      await original.update('count', increment(), withId(100 + at));
    return await restoreOf(original, policy);
  }

  async function expectNoRetry({ put, touch, remove, update, get }: Store): Promise<void> {
    for (const how of [withId, (number: number) => marked(number, true)]) {
      await expect(put('value', 'old', how(1))).rejects.toMatchObject(forgotten);
      await expect(touch('value', { ...ttl(3_600), ...how(2) })).rejects.toMatchObject(forgotten);
      await expect(remove('value', how(3))).rejects.toMatchObject(forgotten);
      await expect(update('count', increment(), how(4))).rejects.toMatchObject(forgotten);
    }
    expect([await get('value'), await get('count')]).toEqual([['new'], ['65']]);
  }

  test('no retry is applied again, marked or not, even after a restart and with a node down', async () => {
    const store = await restored();
    await expectNoRetry(store);
    await store.cluster.powerOff(...store.cluster.ids);
    await store.cluster.start(...store.cluster.ids);
    await store.cluster.stop('n1');
    await store.cluster.advance(10_000);
    await expectNoRetry(store);
  });

  test('first attempts succeed, and their retries are replayed', async () => {
    const { put, update, get } = await restored();
    await put('value', 'without an ID');
    await put('value', 'first', marked(10, false));
    await put('value', 'second', marked(11, false));
    await put('value', 'first', marked(10, true));
    await update('count', increment(), marked(12, false));
    await update('count', increment(), withId(12));
    await put('other', 'own ID', marked(13, true));
    expect([await get('value'), await get('count')]).toEqual([['second'], ['66']]);
  });

  test('the gap ends with the retry window, and an older backup leaves none', slow, async () => {
    const store = await restored();
    await store.cluster.advance(retryWindowMs + 1_000);
    await store.put('value', 'later', marked(10, true));
    const later = await restoreOf(store, policy);
    await later.update('count', increment(), marked(11, true));
    expect(await later.get('count')).toEqual(['66']);
  });

  async function withDeadKeys(): Promise<Store> {
    const original = await start(policy);
    await original.update('deleted', increment(), withId(1));
    await original.remove('deleted');
    await original.put('expired', 'old', withId(2));
    await original.put('expired', 'new', ttl(5));
    await original.update('count', increment(), { ttl: { seconds: 5 }, ...withId(3) });
    return original;
  }

  test.for([
    ['before the backup', 10_000, 0],
    ['between the backup and the restore', 0, 10_000],
  ] as const)('no retry revives a key that was deleted, or expired %s', async ([, beforeMs, afterMs]) => {
    const original = await withDeadKeys();
    await original.cluster.advance(beforeMs);
    const { put, update, contents, get } = await restoreOf(original, policy, { delayMs: afterMs });
    const retry = (number: number) => marked(number, true);
    await expect(put('expired', 'old', retry(2))).rejects.toMatchObject(forgotten);
    // Outside linearizable buckets, a CRDT lists its latest updates, so they can be replayed.
    for (const send of [
      () => update('deleted', increment(), retry(1)),
      () => update('count', increment(), { ttl: { seconds: 5 }, ...retry(3) }),
    ])
      await send().catch((error) => expect(error).toMatchObject(forgotten));
    expect(await contents()).toEqual({});
    await put('expired', 'first', marked(10, false));
    await put('other', 'own ID', retry(11));
    expect(await get('expired')).toEqual(['first']);
  });

  test('a rewind ignores the dead keys, and a later backup omits them', slow, async () => {
    const { cluster, backUp, saved, put, get, rewind } = await withDeadKeys();
    await cluster.advance(10_000);
    await backUp(backup);
    expect(saved()).toHaveLength(3);
    for (const name of ['deleted', 'expired']) await put(name, 'later', ttl(60));
    expect(await rewind()).toEqual({});
    expect([await get('deleted'), await get('expired')]).toEqual([['later'], ['later']]);
    await cluster.advance(retryWindowMs + 70_000);
    await backUp(backup);
    // Outside linearizable buckets, a backup always has the tombstone of the deleted CRDT.
    expect(saved().filter(({ key }) => textOf(key?.key) !== 'deleted' || policy === 'linearizable')).toEqual(
      [],
    );
  });
});

describe('a deleted linearizable key', () => {
  async function deleted(setup?: Parameters<typeof start>[1]): Promise<Store> {
    const store = await start('linearizable', setup);
    await store.put('k', 'v');
    await store.remove('k');
    return store;
  }

  test('is in no export that does not ask for it', async () => {
    const { backUp, saved } = await deleted();
    await backUp({ ...backup, includeRecentDeadKeys: undefined });
    expect(saved()).toEqual([]);
  });

  test.for([backup, { includeRecentDeadKeys: true }])('is saved if the replicas differ', async (request) => {
    const { cluster, put, remove, backUp, saved } = await start('linearizable', { settings: noAntiEntropy });
    await put('k', 'v');
    await cluster.stop('n3');
    await remove('k', {});
    await cluster.start('n3');
    await cluster.stop('n2');
    await cluster.eventually(() => backUp(request));
    expect(saved()).toMatchObject([{ versions: [{ version: { body: { $case: 'deleted' } } }] }]);
  });

  test('changes neither a value nor an expiry when it is imported', async () => {
    const { cluster, backUp, restore, put, touch, read } = await deleted();
    await backUp(backup);
    await put('k', 'live');
    const { versions, revision } = await read('k');
    await restore();
    expect(await read('k')).toMatchObject({ versions, revision });
    await touch('k', ttl(2));
    await cluster.advance(5_000);
    await restore();
    await expect(put('k', 'permanent', { expiry: { $case: 'keepExpiry', value: true } })).rejects.toThrow(
      'has expired',
    );
  });

  test('can be backed up and imported during a rolling upgrade', slow, async () => {
    const program = await releasedProgram(releaseCommits[previousRelease]);
    const { cluster, put, remove, get, backUp, saved, restore } = await deleted({ program });
    await put('live', 'old');
    await remove('live');
    await backUp(backup);
    expect(saved()).toEqual([]);
    cluster.program = thisRelease;
    // The leader is n1.
    await cluster.restart('n3');
    await cluster.advance(5_000);
    const { exports } = cluster.node('n3');
    const records = saved((await collect(exports.export(backup))).flatMap((message) => message.records));
    await put('live', 'new');
    async function* messages() {
      yield { records };
    }
    expect(await collect(exports.import(messages()))).toMatchObject([{ contained: 2, failures: [] }]);
    await restore();
    expect([await get('k'), await get('live')]).toEqual([[], ['new']]);
  });
});

test("an unmarked retry with a context doesn't return as a sibling", async () => {
  const original = await start('siblings');
  await original.put('k', 'first');
  const how = { causality: { $case: 'context', value: (await original.read('k')).context }, ...withId(1) };
  await original.put('k', 'old', how);
  await original.put('k', 'new');
  const restored = await restoreOf(original, 'siblings');
  await expect(restored.put('k', 'old', how)).rejects.toMatchObject(forgotten);
});

test('a transaction is not applied again, even after later writes have filled the request list', async () => {
  const value = { key: keyOf('b:count'), changes: increment() };
  const mutations = [Mutation.create({ op: { $case: 'update', value } })];
  const transact = ({ cluster }: Store, how: object) =>
    cluster.node('n3').keyValue.transact({ mutations, ...how });
  const original = await start('linearizable');
  await transact(original, withId(1));
  await transact(original, withGeneratedId(2));
  const restored = await restoreOf(original, 'linearizable');
  for (const round of [1, 2]) {
    for (const how of [withId(1), marked(1, true), withGeneratedId(2, true)])
      await expect(transact(restored, how)).rejects.toMatchObject(forgotten);
    for (const how of [marked(10 + round, false), withGeneratedId(20 + round)]) await transact(restored, how);
    for (const how of [withId(10 + round), withGeneratedId(20 + round, true)])
      expect(await transact(restored, how)).toMatchObject({ replayed: true });
    for (const [at] of names(requestsMax).entries())
      await restored.update('count', increment(), marked(100 * round + at, false));
  }
  expect(await restored.get('count')).toEqual([`${6 + 2 * requestsMax}`]);
});

test('a transaction is not applied again although the backup lacks its first key', async () => {
  const mutations = [
    Mutation.create({ op: { $case: 'delete', value: { key: keyOf('b:a') } } }),
    Mutation.create({ op: { $case: 'update', value: { key: keyOf('b:count'), changes: increment() } } }),
  ];
  const transact = ({ cluster }: Store, how: object) =>
    cluster.node('n3').keyValue.transact({ mutations, ...how });
  const original = await start('linearizable');
  await transact(original, withGeneratedId(1));
  const restored = await restoreOf(original, 'linearizable', { request: {} });
  await expect(transact(restored, withGeneratedId(1, true))).rejects.toMatchObject(forgotten);
  await transact(restored, withGeneratedId(2));
  expect(await transact(restored, withGeneratedId(2, true))).toMatchObject({ replayed: true });
  expect(await restored.get('count')).toEqual(['2']);
});

test("a leader on the previous release doesn't take a second import for a retry", slow, async () => {
  const program = await releasedProgram(releaseCommits[previousRelease]);
  const { cluster, put, remove, get, backUp, saved } = await start('linearizable', { program });
  await put('k', 'v');
  await backUp();
  cluster.program = thisRelease;
  // The leader is n1.
  await cluster.restart('n3');
  await cluster.advance(5_000);
  async function* messages() {
    yield { records: saved() };
  }
  for (let round = 0; round < 2; round++) {
    await remove('k');
    await collect(cluster.node('n3').exports.import(messages()));
    expect(await get('k')).toEqual(['v']);
  }
});
