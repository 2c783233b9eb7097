/** A backup has no request history, so a recently written key has a gap in the cluster that restores it. */

import { describe, expect, test } from 'vitest';
import { requestsMax } from '../../../src/core/linearizable/applied-requests.ts';
import { retryWindowMs } from '../../../src/core/linearizable/request-history.ts';
import { Mutation } from '../../../src/gen/kindred/v1/kv.ts';
import { ErrorReason, WriteOutcome } from '../../../src/gen/kindred/v1/types.ts';
import { previousRelease, releaseCommits } from '../../../tools/releases.ts';
import { withGeneratedId, withId } from '../../support/transaction-parts.ts';
import { releasedProgram, thisRelease } from '../world/node-program.ts';
import { collect, increment, keyOf, names, ttl } from './harness/requests.ts';
import { policies, slow, start } from './harness/rewound-bucket.ts';

type Store = Awaited<ReturnType<typeof start>>;

const marked = (number: number, retry: boolean) => ({ options: { ...withId(number).options, retry } });
const forgotten = {
  detail: {
    reason: ErrorReason.ERROR_REASON_REQUEST_FORGOTTEN,
    writeOutcome: WriteOutcome.WRITE_OUTCOME_UNKNOWN,
  },
};

async function restoreOf(original: Store, policy: (typeof policies)[number]): Promise<Store> {
  await original.backUp();
  const nowMicros = ({ cluster }: Store): number => cluster.node('n1').process.clock.wallMicros();
  const savedMicros = nowMicros(original);
  const restored = await start(policy);
  await restored.cluster.advance(Math.max(1, (savedMicros - nowMicros(restored)) / 1_000));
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
  const restored = await restoreOf(original, 'linearizable');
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
