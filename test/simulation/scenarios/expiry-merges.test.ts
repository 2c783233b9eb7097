/** What restores and races do to values with a TTL, including the limits that the guarantees state. */

import { expect, test } from 'vitest';
import { keyOf, textOf, ttl } from './harness/requests.ts';
import { count, members, start } from './harness/rewound-bucket.ts';

type Store = Awaited<ReturnType<typeof start>>;

/** Makes a set worth reclaiming. */
const large = 'x'.repeat(500);
const fiveSeconds = { ttl: { seconds: 5, nanos: 0 } };

async function initialsOfCopy(store: Store): Promise<string> {
  const body = (await store.read('copy')).versions[0]?.body;
  const found = body?.$case === 'merged' ? body.value.fields['set']?.set?.members : undefined;
  return found?.map((member) => textOf(member).charAt(0)).join('') ?? '';
}

async function copyCart(store: Store): Promise<void> {
  await store.backUp();
  const carts = store.saved().filter(({ key }) => textOf(key?.key) === 'cart');
  store.saved(carts.map((record) => ({ ...record, key: keyOf('b:copy') })));
  await store.restore();
}

/** Copies a set, lets the copy expire and be reclaimed, and copies the set again. It has been touched in the meantime. */
async function copyTwice(store: Store, changeCopy?: () => Promise<unknown>): Promise<void> {
  await store.update('cart', [members('set', ['a', 'b', large])], fiveSeconds);
  await copyCart(store);
  await changeCopy?.();
  await store.touch('cart', ttl(3_600));
  await store.update('cart', [members('set', ['c'])]);
  await store.cluster.advance(80_000);
  for (const node of store.cluster.nodes) expect(node.stored('b:copy')?.length).toBeLessThan(large.length);
  await copyCart(store);
}

test('a restore brings back a reclaimed set that its backup has extended', async () => {
  const store = await start('siblings');
  await copyTwice(store);
  expect(await initialsOfCopy(store)).toBe('abcx');
});

test('the additions and removals that only the reclaimed set had are lost', async () => {
  const store = await start('siblings');
  await copyTwice(store, () => store.update('copy', [members('set', ['d'], ['a'])]));
  expect(await initialsOfCopy(store)).toBe('abcx');
});

test('an expired count returns with a backup that has a touch', async () => {
  const store = await start('siblings');
  await store.update('cart', [count(7)], fiveSeconds);
  await copyCart(store);
  await store.touch('cart', ttl(3_600));
  await store.cluster.advance(6_000);
  expect((await store.read('copy')).versions).toEqual([]);
  await copyCart(store);
  expect((await store.read('copy')).versions).toMatchObject([{ body: { value: { count: '7' } } }]);
});

test.for([
  ['before', 1_100],
  ['after', 10_000],
] as const)('an import replaces an expired linearizable value %s the sweep', async ([, ms]) => {
  const store = await start('linearizable');
  await store.put('cart', 'saved');
  await store.backUp();
  await store.put('cart', 'short', ttl(1));
  await store.cluster.advance(ms);
  await store.restore();
  expect(await store.get('cart')).toEqual(['saved']);
});

test.for(['siblings', 'last-write-wins'] as const)(
  'a touch that overlaps the put of an update applies to the new value under %s',
  async (policy) => {
    const store = await start(policy);
    const { cluster } = store;
    const { context } = await store.put('cart', 'old', ttl(60)).then(() => store.read('cart'));
    const held = cluster.hold(
      ({ from, to, call }) =>
        (from === 'n2' && call.$case === 'merge') || (to === 'n2' && call.$case === 'read'),
    );
    const causality = { $case: 'context', value: context } as const;
    const writing = store.put('cart', 'new', { causality, inheritsExpiry: true, ...ttl(60) });
    await cluster.advance(100);
    const touched = await cluster.node('n1').keyValue.touch({ key: keyOf('b:cart'), ...ttl(3_600) });
    expect(touched.applied).toBe(true);
    held.release();
    await writing;
    await cluster.advance(61_000);
    expect(await store.get('cart')).toEqual(['new']);
  },
);
