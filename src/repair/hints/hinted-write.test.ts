import { expect, test } from 'vitest';
import { brokenDisk } from '../../../test/support/fakes/controlled-engine.ts';
import { a, adoptChange, b, keep, openStore, valuesOf } from '../../../test/support/services/hinting-node.ts';
import { written } from '../../../test/support/services/single-replica.ts';
import { keyOf } from '../../../test/support/services/wired-node.ts';
import { allWrites } from '../../core/causality/clocks.ts';
import { emptyContext, mergeRecords } from '../../core/causality/record.ts';

test('consecutive writes continue the epoch as long as every hint is present', async () => {
  const store = await openStore();
  const first = written(await store.write('k', 'v1'));
  const second = written(await store.write('k', 'v2'));
  expect(second.dot).toEqual({ ...first.dot, counter: 2 });
  expect(valuesOf(second.record)).toEqual(['v2']);
});

test('does not reuse a dot when one target has only an older hint', async () => {
  const small = await openStore();
  await small.write('k', 'v1');
  const room = small.hints.bytes;
  // Only one target has room for a longer hint, so the other keeps the older one.
  const store = await openStore(small.engine, room + 60);
  const second = written(await store.write('k', 'a value that is longer by about fifty bytes'));
  expect(second.hinted).toBe(1);
  const newest = store.hints.get(a, keyOf('k'))?.record as Uint8Array;
  expect(await store.hints.remove(a, keyOf('k'), newest)).toBe(true);
  const third = written(await store.write('k', 'v3'));
  expect(third.dot).not.toEqual(second.dot);
  expect(third.dot.epoch).toBeGreaterThan(second.dot.epoch);
  // On the target that already has the second write, the two writes become siblings.
  const merged = mergeRecords(second.record, third.record, 'siblings');
  expect(valuesOf(merged)).toEqual(['a value that is longer by about fifty bytes', 'v3']);
});

test('merges differing hints into one record', async () => {
  const small = await openStore();
  await small.write('k', 'v1');
  const store = await openStore(small.engine, small.hints.bytes + 60);
  const second = written(await store.write('k', 'a value that is longer by about fifty bytes'));
  const third = written(await store.write('k', 'v3', second.context));
  expect(valuesOf(third.record)).toEqual(['v3']);
  expect(third.hinted).toBe(2);
});

test('reports a full hint store without storing anything', async () => {
  const store = await openStore(undefined, 10);
  expect(await store.write('k', 'v')).toEqual({ kind: 'full' });
  expect(store.hints.bytes).toBe(0);
});

test('a disk failure during the first hint leaves the outcome unknown', async () => {
  const store = await openStore();
  store.engine.hold();
  const writing = store.write('k', 'v');
  await new Promise((resolve) => setImmediate(resolve));
  store.engine.failure = brokenDisk();
  store.engine.release();
  expect(await writing).toMatchObject({ kind: 'storage-failed', begun: true });
  expect(await store.write('k', 'v')).toMatchObject({ kind: 'storage-failed', begun: false });
});

test('rejects a context that is ahead of the local hints, and stores nothing', async () => {
  const store = await openStore();
  const dot = { replica: 9 as never, epoch: 1, counter: 2 };
  const outcome = await store.write('k', 'v', { ...emptyContext, dots: [dot] });
  expect(outcome).toMatchObject({ kind: 'rejected', why: 'must-read' });
  expect(store.hints.bytes).toBe(0);
});

test('rejects a context with compacted epochs, because no replica can expand them', async () => {
  const store = await openStore();
  const closed = { replica: 9 as never, epoch: 3, counter: allWrites };
  const outcome = await store.write('k', 'v', { ...emptyContext, clock: [closed] });
  expect(outcome).toMatchObject({ kind: 'rejected', why: 'must-read' });
  expect(store.hints.bytes).toBe(0);
});

test('opens a new epoch if this node holds hints for the key on behalf of another node', async () => {
  const store = await openStore();
  const first = written(await store.write('k', 'v1'));
  const second = written(await store.write('k', 'v2', first.context));
  // Both targets confirm the second write. Other nodes then store the first write here as a hint for both.
  for (const target of [a, b]) {
    const { record } = store.hints.get(target, keyOf('k')) as { readonly record: Uint8Array };
    await store.hints.remove(target, keyOf('k'), record);
    await keep(store, 'k', first.record, { target });
  }
  const third = written(await store.write('k', 'v3'));
  expect(third.dot.epoch).toBeGreaterThan(second.dot.epoch);
  expect(valuesOf(mergeRecords(second.record, third.record, 'siblings'))).toEqual(['v2', 'v3']);
});

test('a leaving node starts no hinted writes', async () => {
  const store = await openStore();
  adoptChange(store, true);
  expect(await store.write('k', 'v')).toEqual({ kind: 'abandoned' });
  expect(store.hints.bytes).toBe(0);
});
