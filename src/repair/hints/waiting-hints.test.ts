/** Hints that wait for their turn while the cluster map changes. */

import { expect, test } from 'vitest';
import { startReplay, Target } from '../../../test/support/services/hint-replaying.ts';
import { a, keep, keyOf, openStore, written } from '../../../test/support/services/hinting-node.ts';
import { nodeId } from '../../core/identity.ts';

test('a hint whose key gets another owner meanwhile goes to the new owner', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const c = nodeId('c');
  const targets = { a: new Target(), b: new Target(), c: new Target() };
  targets.b.up = false;
  const replicas = [a];
  const { look } = startReplay(store.hints, targets, {
    homes: replicas,
    take: async () => {
      replicas.splice(0, 1, c);
    },
  });
  await look();
  expect([targets.a.deliveries, targets.c.values('k'), store.hints.get(a, keyOf('k'))]).toEqual([
    0,
    ['v'],
    undefined,
  ]);
});

test('a hint that is dropped with its bucket meanwhile does not reach the next bucket of that name', async () => {
  const store = await openStore();
  const { bytes } = written(await store.write('k', 'old'));
  const { record } = written(await store.write('other', 'new'));
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  const { look } = startReplay(store.hints, targets, {
    take: async () => {
      if (await store.hints.remove(a, keyOf('k'), bytes)) await keep(store, 'k', record);
    },
  });
  await look();
  expect(targets.a.values('k')).toEqual(['new']);
});

test('a hint goes by the map under which its receivers were found, although there is another one when it may be sent', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  let mapNumber = 1;
  const { look, mapNumbers } = startReplay(store.hints, targets, { mapNumber: () => mapNumber });
  // It has to be on the disk that the hint is about to be sent.
  store.engine.hold();
  await look();
  expect(targets.a.deliveries).toBe(0);
  mapNumber = 2;
  store.engine.release();
  await look();
  expect(mapNumbers).toEqual([1]);
});
