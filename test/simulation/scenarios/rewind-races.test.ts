/** A write that races with a rewind survives, and the rewind reports it. */

import { expect, test } from 'vitest';
import { ErrorReason, ItemStatus } from '../../../src/gen/kindred/v1/types.ts';
import { itemFailure } from '../../../src/toolkit/client/failure.ts';
import { names, textOf } from './harness/requests.ts';
import { assign, count, only, policies, slow, start } from './harness/rewound-bucket.ts';
import { shortGrace } from './harness/settings.ts';

test.for(policies)('%s: a put that races with a rewind survives', slow, async (policy) => {
  const store = await start(policy);
  for (const name of ['overwritten', 'deleted']) await store.put(name, 'good');
  await store.backUp();
  await store.remove('deleted');
  for (const name of ['overwritten', 'new']) await store.put(name, 'bad');
  for (const name of ['overwritten', 'deleted', 'new']) {
    const race = () => store.put(name, 'racing');
    expect(await store.rewind({ ...only(name), deleteNew: true }, race), name).toEqual({ raced: 1 });
    const hasSibling = policy === 'siblings' && name !== 'new';
    expect(await store.get(name), name).toEqual(hasSibling ? ['good', 'racing'] : ['racing']);
  }
});

test.for(policies)('%s: changes that race with the rewind of a map survive', async (policy) => {
  const store = await start(policy);
  await store.update('map', [assign('ann', 'name'), count(5, 'visits'), count(7, 'quiet')]);
  await store.backUp();
  await store.update('map', [
    assign('bad', 'name'),
    count(100, 'visits'),
    count(100, 'quiet'),
    count(100, 'new'),
  ]);
  const race = () => store.update('map', [assign('racing', 'name'), count(1, 'visits'), count(2, 'new')]);
  expect(await store.rewind({}, race)).toEqual({ raced: 1 });
  const [version] = (await store.read('map')).versions;
  const { name, ...counters } = version?.body?.$case === 'merged' ? version.body.value.fields : {};
  expect(textOf(name?.assign?.data)).toBe('racing');
  expect(['visits', 'quiet', 'new'].map((field) => Number(counters[field]?.count))).toEqual(
    policy === 'linearizable' ? [106, 107, 102] : [6, 7, 2],
  );
});

test('a rewind does not revive a tombstone that only some replicas have collected', slow, async () => {
  const store = await start('siblings', { settings: shortGrace });
  for (const name of names(20)) await store.put(name, 'good');
  await store.backUp();
  for (const name of names(20)) await store.remove(name);
  await store.cluster.advance(15_000);
  for (const name of names(20)) {
    expect(await store.rewind(only(name)), name).toEqual({ created: 1 });
    await store.cluster.advance(450);
  }
});

test('a type mismatch that no other client caused is a failure, not a race', slow, async () => {
  const store = await start('siblings');
  await store.update('counter', [count(5)]);
  await store.backUp();
  await store.update('counter', [count(1)]);
  const detail = { reason: ErrorReason.ERROR_REASON_TYPE_MISMATCH };
  const mismatch = itemFailure(ItemStatus.create({ code: 9, detail }), 'n1');
  expect(await store.rewind({}, () => Promise.reject(mismatch))).toEqual({ failed: 1 });
});
