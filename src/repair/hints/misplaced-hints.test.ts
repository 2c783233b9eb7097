/** Tests hints whose target is no longer a replica of the key. */

import { expect, test } from 'vitest';
import { startReplay, Target } from '../../../test/support/services/hint-replaying.ts';
import { a, adoptChange, b, keep, openStore } from '../../../test/support/services/hinting-node.ts';
import { written } from '../../../test/support/services/single-replica.ts';
import { keyOf } from '../../../test/support/services/wired-node.ts';

test('rescans the hints of an unavailable target after a placement change', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.a.up = false;
  const replicas = [a, b];
  const { look: poll } = startReplay(store, targets, { replicas });
  await poll();
  replicas.shift();
  await poll(60_000);
  expect([targets.b.deliveries, store.hints.targets().get(a)?.count]).toEqual([1, 1]);
  adoptChange(store);
  await poll();
  expect([targets.b.values('k'), store.hints.bytes]).toEqual([['v'], 0]);
});

test('finds a hint that a write from before a placement change stored for an unavailable former replica', async () => {
  const store = await openStore();
  const targets = { a: new Target(), b: new Target() };
  targets.a.up = false;
  const { record } = written(await store.write('other', 'v'));
  const { look: poll } = startReplay(store, targets, { replicas: [b] });
  adoptChange(store);
  await poll();
  await keep(store, 'k', record, { counted: true });
  await poll(31_000);
  expect([targets.b.values('k'), store.hints.bytes]).toEqual([['v'], 0]);
});

test('sends new hints for a lost member to the other replicas within seconds', async () => {
  const store = await openStore();
  const targets = { a: new Target(), b: new Target() };
  targets.a.up = false;
  const { look: poll } = startReplay(store, targets, { replicas: [b], lost: [a] });
  for (const name of ['k1', 'k2', 'k3']) {
    await store.write(name, 'v');
    await poll(2_000);
    expect([targets.b.values(name), store.hints.bytes]).toEqual([['v'], 0]);
  }
});

test('also delivers a write that is merged into an in-flight misplaced hint', async () => {
  const store = await openStore();
  const targets = { a: new Target(), b: new Target() };
  targets.a.up = false;
  await store.write('k', 'first');
  const { look: poll } = startReplay(store, targets, { replicas: [b] });
  targets.b.before = async () => {
    targets.b.before = () => Promise.resolve();
    const other = written(await store.write('other', 'second'));
    await keep(store, 'k', other.record, { counted: true });
  };
  await poll();
  for (let i = 0; i < 2; i++) await poll(30_000);
  expect([targets.b.values('k'), store.hints.get(a, keyOf('k'))]).toEqual([['first', 'second'], undefined]);
});

test.each(['outdated', 'confirmed'] as const)(
  'keeps the hint for a full replica if the other old replica finds it outdated and the new one responds %s',
  async (response) => {
    const store = await openStore();
    const targets = { a: new Target(), b: new Target(), c: new Target() };
    const { record } = written(await (await openStore()).write('k', 'v'));
    await keep(store, 'k', record, { counted: true });
    const { look: poll, replay } = startReplay(store, targets);
    const owners = { replicas: [a, b], groups: [[a, b]], learners: ['c'] };
    Object.assign(store.layout, { ownersOfKey: () => owners });
    Object.assign(targets.a, { response: 'disk-full' });
    targets.b.response = 'outdated';
    targets.c.response = response;
    for (let i = 0; i < 2; i++) await poll();
    expect(await replay.bypassFullDisks(a, keyOf('k'), true)).toBe(response === 'confirmed');
    expect([targets.c.deliveries > 0, store.dropped]).toEqual([true, []]);
    targets.a.response = 'confirmed';
    for (let i = 0; i < 2; i++) await poll(10_000);
    expect([targets.a.values('k'), store.hints.bytes]).toEqual([['v'], 0]);
  },
);
