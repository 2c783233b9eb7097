/** A rewind that is killed, retried or short of room leaves no key worse off. */

import { expect, test } from 'vitest';
import { names, textOf } from './harness/requests.ts';
import {
  type BeforeWrite,
  count,
  damage,
  fill,
  only,
  policies,
  slow,
  start,
} from './harness/rewound-bucket.ts';

test.for(policies)(
  '%s: a key takes one write, so a kill leaves either its live value or its saved one',
  slow,
  async (policy) => {
    const store = await start(policy);
    await fill(store, policy);
    const good = await store.contents();
    await damage(store, policy);
    const kill: BeforeWrite = (number) => (number === 0 ? undefined : Promise.reject('killed'));
    for (const name of Object.keys(good)) await store.rewind(only(name), kill);
    expect(await store.contents()).toMatchObject(good);
  },
);

test.for(policies)('%s: a retried rewind is applied once', slow, async (policy) => {
  const store = await start(policy);
  await store.update('counter', [count(5)]);
  await store.put('plain', 'good');
  await store.backUp();
  const good = await store.contents();
  await store.update('counter', [count(100)]);
  await store.put('plain', 'bad');
  for (const record of store.saved()) {
    const { context } = await store.read(textOf(record.key?.key));
    for (const [attempt, { exports }] of store.cluster.nodes.entries())
      await exports.rewind({
        record,
        context,
        options: { requestId: Buffer.alloc(16, 1), retry: attempt > 0 },
      });
  }
  expect(await store.contents()).toEqual(good);
});

test('a caller that may not rewind a key in one write leaves it as it is', async () => {
  const store = await start('siblings', { isDenied: true });
  await store.update('counter', [count(5)]);
  await store.backUp();
  await store.update('counter', [count(1)]);
  const live = await store.contents();
  await expect(store.rewind()).rejects.toMatchObject({ code: 'PERMISSION_DENIED' });
  expect(await store.contents()).toEqual(live);
});

test.for(
  policies.flatMap(
    (policy) =>
      [
        [policy, 'quota'],
        [policy, 'disk'],
      ] as const,
  ),
)(
  '%s: with a full %s, every key keeps its live value or gets its saved one, as the dry run predicts',
  slow,
  async ([policy, full]) => {
    const store = await start(policy, { nodes: 4 });
    await fill(store, policy);
    const good = await store.contents();
    await damage(store, policy);
    const bad = await store.contents();
    if (full === 'quota') await store.setQuota(1);
    else for (const { process } of store.cluster.nodes) process.diskLevel = 'low';
    await store.cluster.advance(4_000);

    const outcomes = async (dryRun: boolean): Promise<Record<string, string>> => {
      const kinds: Record<string, string> = {};
      await store.rewind({
        dryRun,
        onKey: ({ key }, { kind }) => void Object.assign(kinds, { [textOf(key)]: kind }),
      });
      return kinds;
    };
    const planned = await outcomes(true);
    expect(await store.contents()).toEqual(bad);
    const made = await outcomes(false);
    // Whether a map of many counters grows depends on the replica that coordinates the write, because each one has its own rows.
    expect(made).toEqual({ ...planned, wide: made['wide'] });
    expect(planned).toMatchObject({ counter: 'replaced', deleted: 'failed', 'deleted-counter': 'failed' });
    const after = await store.contents();
    for (const [name, kind] of Object.entries(made))
      expect(after[name], name).toEqual(kind === 'failed' ? bad[name] : good[name]);
  },
);

test.for(policies)(
  '%s: keys that do not fit are written after the new keys have been deleted',
  slow,
  async (policy) => {
    const store = await start(policy);
    await store.put('plain', 'good');
    await store.update('counter', [count(5)]);
    await store.backUp();
    const good = await store.contents();
    for (const name of ['plain', 'counter']) await store.remove(name);
    for (const name of names(10)) await store.put(name, 'x'.repeat(1_000));
    await store.setQuota(5_000);
    for (const dryRun of [true, false])
      expect(await store.rewind({ deleteNew: true, dryRun })).toEqual({ created: 2, deleted: 10 });
    expect(await store.contents()).toEqual(good);
  },
);

test(
  'a rewind works while a replica is down, and that replica does not bring the damage back',
  slow,
  async () => {
    const store = await start('last-write-wins');
    await fill(store, 'last-write-wins');
    const good = await store.contents();
    await damage(store, 'last-write-wins');
    await store.cluster.kill('n3');
    await store.rewind({ deleteNew: true });
    await store.cluster.start('n3');
    await store.cluster.inSync(...[...Object.keys(good), 'new', 'gone'].map((name) => `b:${name}`));
    expect(await store.contents()).toEqual(good);
  },
);
