/** Hints whose target is no home of the key any more. */

import { expect, test } from 'vitest';
import { startReplay, Target } from '../../../test/support/services/hint-replaying.ts';
import { a, b, keep, keyOf, openStore, written } from '../../../test/support/services/hinting-node.ts';

test('after a change of owners the hints of a target that is away are searched again for some that belong to others now', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.a.up = false;
  const replicas = [a, b];
  const { look, layout } = startReplay(store.hints, targets, { homes: replicas });
  await look();
  replicas.shift();
  await look(60_000);
  expect([targets.b.deliveries, store.hints.targets().get(a)?.count]).toEqual([1, 1]);
  layout.adopt();
  await look();
  expect([targets.b.values('k'), store.hints.bytes]).toEqual([['v'], 0]);
});

test('a hint that a write from before a change of owners leaves for a former owner is found while that is away', async () => {
  const store = await openStore();
  const targets = { a: new Target(), b: new Target() };
  targets.a.up = false;
  const { record } = written(await store.write('other', 'v'));
  const { look, layout } = startReplay(store.hints, targets, { homes: [b] });
  layout.adopt();
  await look();
  await keep(store, 'k', record, { counted: true });
  await look(31_000);
  expect([targets.b.values('k'), store.hints.bytes]).toEqual([['v'], 0]);
});

test('hints that come for a member that was declared lost go to the other homes within seconds', async () => {
  const store = await openStore();
  const targets = { a: new Target(), b: new Target() };
  targets.a.up = false;
  const { look } = startReplay(store.hints, targets, { homes: [b], lost: [a] });
  for (const name of ['k1', 'k2', 'k3']) {
    await store.write(name, 'v');
    await look(2_000);
    expect([targets.b.values(name), store.hints.bytes]).toEqual([['v'], 0]);
  }
});

test('a write that joins a hint on its way to another home is handed over, too', async () => {
  const store = await openStore();
  const targets = { a: new Target(), b: new Target() };
  targets.a.up = false;
  await store.write('k', 'first');
  const { look } = startReplay(store.hints, targets, { homes: [b] });
  targets.b.before = async () => {
    targets.b.before = () => Promise.resolve();
    const other = written(await store.write('other', 'second'));
    await keep(store, 'k', other.record, { counted: true });
  };
  await look();
  for (let i = 0; i < 2; i++) await look(30_000);
  expect([targets.b.values('k'), store.hints.get(a, keyOf('k'))]).toEqual([['first', 'second'], undefined]);
});
