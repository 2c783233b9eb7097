import { expect, test } from 'vitest';
import { brokenDisk } from '../../../test/support/fakes/controlled-engine.ts';
import {
  a,
  b,
  keep,
  keyOf,
  openStore,
  valuesOf,
  written,
} from '../../../test/support/services/hinting-node.ts';
import { allWrites } from '../../core/causality/clocks.ts';
import { emptyContext, mergeRecords } from '../../core/causality/record.ts';

test('writes that follow one another count on, as long as every hint is there', async () => {
  const store = await openStore();
  const first = written(await store.write('k', 'v1'));
  const second = written(await store.write('k', 'v2'));
  expect(second.dot).toEqual({ ...first.dot, counter: 2 });
  expect(valuesOf(second.record)).toEqual(['v2']);
});

test('a write of which one hint is gone and an older one is left does not take its dot again', async () => {
  const small = await openStore();
  await small.write('k', 'v1');
  const room = small.hints.bytes;
  // Room for a longer hint at one target only: the other keeps the older one.
  const store = await openStore(small.engine, room + 60);
  const second = written(await store.write('k', 'a value that is longer by about fifty bytes'));
  expect(second.hinted).toBe(1);
  const newest = store.hints.get(a, keyOf('k'))?.record as Uint8Array;
  expect(await store.hints.remove(a, keyOf('k'), newest)).toBe(true);
  const third = written(await store.write('k', 'v3'));
  expect(third.dot).not.toEqual(second.dot);
  expect(third.dot.epoch).toBeGreaterThan(second.dot.epoch);
  // At the target that has the second write already, both meet as siblings: neither hides the other.
  const merged = mergeRecords(second.record, third.record, 'siblings');
  expect(valuesOf(merged)).toEqual(['a value that is longer by about fifty bytes', 'v3']);
});

test('hints that differ are one record together', async () => {
  const small = await openStore();
  await small.write('k', 'v1');
  const store = await openStore(small.engine, small.hints.bytes + 60);
  const second = written(await store.write('k', 'a value that is longer by about fifty bytes'));
  const third = written(await store.write('k', 'v3', second.context));
  expect(valuesOf(third.record)).toEqual(['v3']);
  expect(third.hinted).toBe(2);
});

test('full is said before anything is stored', async () => {
  const store = await openStore(undefined, 10);
  expect(await store.write('k', 'v')).toEqual({ kind: 'full' });
  expect(store.hints.bytes).toBe(0);
});

test('a disk that fails in the first hint leaves the outcome open', async () => {
  const store = await openStore();
  store.engine.hold();
  const writing = store.write('k', 'v');
  await new Promise((resolve) => setImmediate(resolve));
  store.engine.failure = brokenDisk();
  store.engine.release();
  expect(await writing).toMatchObject({ kind: 'storage-failed', begun: true });
  expect(await store.write('k', 'v')).toMatchObject({ kind: 'storage-failed', begun: false });
});

test('a context from elsewhere that is not reached is refused, and nothing is stored', async () => {
  const store = await openStore();
  const dot = { replica: 9 as never, epoch: 1, counter: 2 };
  const outcome = await store.write('k', 'v', { ...emptyContext, dots: [dot] });
  expect(outcome).toMatchObject({ kind: 'refused', why: 'context-not-reached' });
  expect(store.hints.bytes).toBe(0);
});

test('a context with closed epochs is refused, because nobody can tell which writes it means', async () => {
  const store = await openStore();
  const closed = { replica: 9 as never, epoch: 3, counter: allWrites };
  const outcome = await store.write('k', 'v', { ...emptyContext, clock: [closed] });
  expect(outcome).toMatchObject({ kind: 'refused', why: 'context-not-reached' });
  expect(store.hints.bytes).toBe(0);
});

test('a write does not count on where another node has had this one keep something of the key', async () => {
  const store = await openStore();
  const first = written(await store.write('k', 'v1'));
  const second = written(await store.write('k', 'v2', first.context));
  // Both targets get the second and confirm it; then others have this node keep the first for both.
  for (const target of [a, b]) {
    const { record } = store.hints.get(target, keyOf('k')) as { readonly record: Uint8Array };
    await store.hints.remove(target, keyOf('k'), record);
    await keep(store, 'k', first.record, { target });
  }
  const third = written(await store.write('k', 'v3'));
  expect(third.dot.epoch).toBeGreaterThan(second.dot.epoch);
  expect(valuesOf(mergeRecords(second.record, third.record, 'siblings'))).toEqual(['v2', 'v3']);
});

test('a node that leaves the cluster begins no write that it would have to keep', async () => {
  const store = await openStore();
  store.isLeaving = true;
  expect(await store.write('k', 'v')).toEqual({ kind: 'abandoned' });
  expect(store.hints.bytes).toBe(0);
});
