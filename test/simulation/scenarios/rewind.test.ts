/** A rewind puts back keys of every kind, and a later restore changes nothing. */

import { expect, test } from 'vitest';
import { names, ttl } from './harness/requests.ts';
import { count, damage, fill, members, policies, slow, start } from './harness/rewound-bucket.ts';
import { shortGrace } from './harness/settings.ts';

test.for(policies)(
  '%s: a rewind puts every kind of key back, and a second one writes nothing',
  slow,
  async (policy) => {
    // With five nodes, many writes are forwarded.
    const store = await start(policy, { nodes: 5 });
    await fill(store, policy);
    const good = await store.contents();
    await damage(store, policy);
    const bad = await store.contents();
    const { revision = 0 } = await store.read('overwritten');

    const planned = await store.rewind({ deleteNew: true, dryRun: true });
    expect(await store.contents()).toEqual(bad);
    expect(await store.rewind({ deleteNew: true })).toEqual(planned);
    expect(await store.contents()).toEqual(good);
    expect(planned).toMatchObject({ deleted: 2 });
    if (policy === 'linearizable')
      expect((await store.read('overwritten')).revision).toBeGreaterThan(revision);
    await store.rewind({ deleteNew: true }, () => expect.fail('nothing is left to write'));

    // The member that had been removed from the once-set stays removed.
    await store.update('map', [members('onceSet', ['y'])]);
    expect(await store.contents()).toEqual(good);
  },
);

test.for(
  policies.flatMap((policy) =>
    (['collected', 'written again', 'from another cluster'] as const).map((keys) => [policy, keys] as const),
  ),
)('%s: a restore changes nothing after the rewind of keys that were %s', slow, async ([policy, keys]) => {
  const source = await start(policy, { settings: shortGrace });
  await fill(source, policy);
  const good = await source.contents();
  const store = keys === 'from another cluster' ? await start(policy, { nodes: 4 }) : source;
  store.saved(source.saved());
  if (store === source) {
    for (const name of Object.keys(good)) await store.remove(name);
    await store.cluster.until(() =>
      Object.keys(good).every((name) => store.cluster.holders(`b:${name}`).length === 0),
    );
  }
  if (keys === 'written again') await damage(store, policy);
  await store.rewind({ deleteNew: true });
  await store.restore();
  expect(await store.contents()).toEqual(good);
  await store.update('counter', [count(1)]);
  expect(await store.get('counter')).toEqual(['6']);
});

test('new keys, and keys that have expired in the backup, are deleted only on request', async () => {
  const store = await start('siblings');
  await store.put('expired', 'old', ttl(1));
  for (const name of ['overwritten', 'deleted']) await store.put(name, 'good');
  await store.backUp();
  await store.cluster.advance(2_000);
  for (const name of ['expired', 'new', 'overwritten']) await store.put(name, 'later');
  await store.remove('deleted');

  expect(await store.rewind({ missingOnly: true })).toEqual({ created: 1, kept: 1 });
  expect(await store.rewind()).toEqual({ replaced: 1, unchanged: 1 });
  expect(await store.rewind({ deleteNew: true })).toEqual({ deleted: 2, unchanged: 2 });
  expect(Object.keys(await store.contents()).sort()).toEqual(['deleted', 'overwritten']);
});

test('with room for few hashes, several passes find exactly the new keys', async () => {
  const store = await start('siblings');
  for (const name of names(30, 'old')) await store.put(name, 'good');
  await store.backUp();
  for (const name of names(30, 'new')) await store.put(name, 'bad');
  const phases = new Set<string>();
  const totals = await store.rewind({
    deleteNew: true,
    hashesMax: 8,
    onProgress: (phase) => phases.add(phase),
  });
  expect(totals).toEqual({ deleted: 30, unchanged: 30 });
  expect(phases).toContain('looking for new keys, pass 4');
  expect(Object.keys(await store.contents()).sort()).toEqual(names(30, 'old').sort());
});
