/** Tests hints that are queued for replay while the cluster map changes. */

import { expect, test } from 'vitest';
import { startReplay, Target } from '../../../test/support/services/hint-replaying.ts';
import { a, adoptChange, keep, openStore } from '../../../test/support/services/hinting-node.ts';
import { written } from '../../../test/support/services/single-replica.ts';
import { keyOf } from '../../../test/support/services/wired-node.ts';
import { nodeId } from '../../core/identity.ts';

test('sends a queued hint to the new replica if its key moves', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const c = nodeId('c');
  const targets = { a: new Target(), b: new Target(), c: new Target() };
  targets.b.up = false;
  const replicas = [a];
  const { look: poll } = startReplay(store, targets, {
    replicas,
    take: async () => {
      replicas.splice(0, 1, c);
    },
  });
  await poll();
  expect([targets.a.deliveries, targets.c.values('k'), store.hints.get(a, keyOf('k'))]).toEqual([
    0,
    ['v'],
    undefined,
  ]);
});

test('a queued hint whose bucket is deleted does not reach a new bucket with the same name', async () => {
  const store = await openStore();
  const { bytes } = written(await store.write('k', 'old'));
  const { record } = written(await store.write('other', 'new'));
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  const { look: poll } = startReplay(store, targets, {
    take: async () => {
      if (await store.hints.remove(a, keyOf('k'), bytes)) await keep(store, 'k', record);
    },
  });
  await poll();
  expect(targets.a.values('k')).toEqual(['new']);
});

test('sends a hint with the map version that selected its receivers, even if the map has since changed', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  const { look: poll, mapVersions } = startReplay(store, targets);
  const { version } = store.layout;
  // The hint must be marked as sent on disk before it's sent.
  store.engine.hold();
  await poll();
  expect(targets.a.deliveries).toBe(0);
  adoptChange(store);
  store.engine.release();
  await poll();
  expect(mapVersions).toEqual([version]);
});
