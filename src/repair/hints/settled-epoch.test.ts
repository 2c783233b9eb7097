import { expect, test } from 'vitest';
import { a, b, openStore, type Store } from '../../../test/support/services/hinting-node.ts';
import { written } from '../../../test/support/services/single-replica.ts';
import { keyOf } from '../../../test/support/services/wired-node.ts';
import { findSettledEpoch } from './settled-epoch.ts';

const settledOf = ({ store }: Store): Promise<number> => findSettledEpoch(store);

test('settles only the epochs before the oldest hinted one, and all epochs once the hints are gone', async () => {
  const store = await openStore();
  expect(await settledOf(store)).toBe(0);
  const [first, second] = [written(await store.write('k1', 'v')), written(await store.write('k2', 'v'))];
  expect([first.dot.epoch, second.dot.epoch]).toEqual([1, 2]);
  expect(await settledOf(store)).toBe(0);
  for (const target of [a, b]) await store.hints.remove(target, keyOf('k1'), first.bytes);
  expect(await settledOf(store)).toBe(1);
  // This also holds after a restart, which discards the rest of a block of epochs.
  expect(await settledOf(await openStore(store.engine))).toBe(1);
  await store.hints.remove(a, keyOf('k2'), second.bytes);
  expect(await settledOf(store)).toBe(1);
  await store.hints.remove(b, keyOf('k2'), second.bytes);
  expect(await settledOf(store)).toBe(2);
});
