import { expect, test } from 'vitest';
import { startReplay, Target } from '../../../test/support/services/hint-replaying.ts';
import {
  a,
  adoptChange,
  b,
  keep,
  openStore,
  warningsOf,
} from '../../../test/support/services/hinting-node.ts';
import { written } from '../../../test/support/services/single-replica.ts';
import { replace } from '../../../test/support/services/wired-node.ts';
import { HintTransfer } from './hint-transfer.ts';

/** Sets up hints for `a` and `b`. Only keys that start with `due` block the change. */
async function start(isLeaving = false) {
  const store = await openStore();
  const targets = { a: new Target(), b: new Target() };
  const { replay, look } = startReplay(store, targets);
  const isDue = (recordKey: Uint8Array): boolean => Buffer.from(recordKey).toString().includes('due');
  replace(store.layout, {
    ownersOfKey: (key) => ({ replicas: [a, b], groups: [], learners: isDue(key) ? [b] : [] }),
  });
  const transfer = new HintTransfer({ ...store, replay });
  const adopt = (): void => adoptChange(store, isLeaving);
  adopt();
  return { store, targets, look, adopt, left: () => transfer.waitsFor(new AbortController().signal) };
}

test('waits only for hints of acknowledged writes that block the change, until they are delivered', async () => {
  const { store, targets, look: poll, adopt, left } = await start();
  const { record } = written(await store.write('other', 'v'));
  await keep(store, 'due-later', record, { target: b });
  expect(await left()).toBeUndefined();
  await store.write('due', 'v');
  adopt();
  targets.a.up = false;
  targets.b.up = false;
  expect(await left()).toBe(a);
  targets.a.up = true;
  await poll();
  expect(await left()).toBe(b);
  targets.b.up = true;
  await poll();
  expect(await left()).toBeUndefined();
  adopt();
  expect(await left()).toBeUndefined();
});

test('stops waiting for hints that have been rejected for a minute, and logs one warning', async () => {
  const { store, targets, look: poll, adopt, left } = await start();
  await store.write('due', 'v');
  targets.a.response = 'rejected';
  const passMinute = async (): Promise<void> => {
    for (let i = 0; i < 120; i++) await poll();
  };
  await poll();
  expect(await left()).toBe(a);
  await passMinute();
  for (let i = 0; i < 2; i++) expect([await left(), warningsOf(store)]).toEqual([undefined, ['a']]);
  adopt();
  await left();
  expect(warningsOf(store)).toEqual(['a', 'a']);
  // The change keeps waiting for a target that is only unreachable.
  targets.a.response = 'confirmed';
  await passMinute();
  await store.write('due', 'v');
  targets.a.response = 'unreachable';
  adopt();
  await passMinute();
  expect(await left()).toBe(a);
});

test('waits for a target that rejected its hints and then went down', async () => {
  const { store, targets, look: poll, left } = await start();
  await store.write('due', 'v');
  targets.a.response = 'rejected';
  targets.b.up = false;
  await poll();
  targets.a.up = false;
  for (let i = 0; i < 120; i++) await poll();
  expect([await left(), warningsOf(store)]).toEqual([a, []]);
});

test('waits for a skipped hint once an acknowledged write is merged into it', async () => {
  const { store, left } = await start();
  const { record } = written(await store.write('other', 'v'));
  for (const name of ['due-1', 'due-2', 'due-3']) await keep(store, name, record);
  expect(await left()).toBeUndefined();
  await keep(store, 'due-2', record, { counted: true });
  for (let i = 0; i < 2; i++) expect(await left()).toBe(a);
});

test('hints that arrive during the wait block the change only if the node is leaving', async () => {
  for (const [isLeaving, expected] of [
    [false, undefined],
    [true, a],
  ] as const) {
    const { store, adopt, left } = await start(isLeaving);
    expect(await left()).toBeUndefined();
    store.time.advance(1);
    const { record } = written(await (await openStore()).write('k', 'v'));
    await keep(store, 'due', record, { counted: true });
    expect(await left()).toBe(expected);
    store.time.advance(1);
    adopt();
    expect(await left()).toBe(a);
  }
});

test('waits for hints that were stored before the wall clock stepped back', async () => {
  const { store, left } = await start();
  await store.write('due', 'v');
  replace(store.env.clock, { wallMicros: () => 1_000 });
  expect(await left()).toBe(a);
});
