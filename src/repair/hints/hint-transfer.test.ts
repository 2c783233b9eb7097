import { expect, test } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { partial } from '../../../test/support/fakes/partial.ts';
import { HintReports, hintLayout } from '../../../test/support/services/hint-layout.ts';
import { startReplay, Target } from '../../../test/support/services/hint-replaying.ts';
import { a, b, keep, openStore, written } from '../../../test/support/services/hinting-node.ts';
import { systemEnv } from '../../env/system-env.ts';
import { HintTransfer } from './hint-transfer.ts';

/** Sets up hints for `a` and `b`. Only keys that start with `due` block the change. */
async function start(isLeaving = false, clock = systemEnv().clock) {
  const env = new FakeEnv();
  const store = await openStore();
  const targets = { a: new Target(), b: new Target() };
  const replaying = startReplay(store.hints, targets, { env });
  const { log, metrics, warnings: givenUp } = new HintReports();
  const layout = hintLayout({
    isLeaving: () => isLeaving,
    ownersOf: (recordKey) => ({ learners: Buffer.from(recordKey).toString().includes('due') ? [b] : [] }),
  });
  const transfer = new HintTransfer({
    hints: store.hints,
    replay: replaying.replay,
    env: partial({ clock }),
    log,
    metrics: partial(metrics),
    layout,
  });
  return {
    store,
    targets,
    look: replaying.look,
    layout,
    givenUp,
    left: () => transfer.waitsFor(new AbortController().signal),
  };
}

test('waits only for hints of acknowledged writes that block the change, until they are delivered', async () => {
  const { store, targets, look: poll, layout, left } = await start();
  const { record } = written(await store.write('other', 'v'));
  await keep(store, 'due-later', record, { target: b });
  expect(await left()).toBeUndefined();
  await store.write('due', 'v');
  layout.adopt();
  targets.a.up = false;
  targets.b.up = false;
  expect(await left()).toBe(a);
  targets.a.up = true;
  await poll();
  expect(await left()).toBe(b);
  targets.b.up = true;
  await poll();
  expect(await left()).toBeUndefined();
  layout.adopt();
  expect(await left()).toBeUndefined();
});

test('stops waiting for hints that have been rejected for a minute, and logs one warning', async () => {
  const { store, targets, look: poll, layout, givenUp, left } = await start();
  await store.write('due', 'v');
  targets.a.response = 'rejected';
  const passMinute = async (): Promise<void> => {
    for (let i = 0; i < 120; i++) await poll();
  };
  await poll();
  expect(await left()).toBe(a);
  await passMinute();
  for (let i = 0; i < 2; i++) expect([await left(), givenUp]).toEqual([undefined, ['a']]);
  layout.adopt();
  await left();
  expect(givenUp).toEqual(['a', 'a']);
  // The change keeps waiting for a target that is only unreachable.
  targets.a.response = 'confirmed';
  await passMinute();
  await store.write('due', 'v');
  targets.a.response = 'unreachable';
  layout.adopt();
  await passMinute();
  expect(await left()).toBe(a);
});

test('waits for a target that rejected its hints and then went down', async () => {
  const { store, targets, look: poll, givenUp, left } = await start();
  await store.write('due', 'v');
  targets.a.response = 'rejected';
  targets.b.up = false;
  await poll();
  targets.a.up = false;
  for (let i = 0; i < 120; i++) await poll();
  expect([await left(), givenUp]).toEqual([a, []]);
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
    const { store, layout, left } = await start(isLeaving);
    expect(await left()).toBeUndefined();
    const beganMicros = systemEnv().clock.wallMicros();
    await expect.poll(() => systemEnv().clock.wallMicros()).toBeGreaterThan(beganMicros);
    await store.write('due', 'v');
    expect(await left()).toBe(expected);
    layout.adopt();
    expect(await left()).toBe(a);
  }
});

test('waits for hints that were stored before the wall clock stepped back', async () => {
  const { store, left } = await start(false, { monotonicMs: () => 0, wallMicros: () => 1_000 });
  await store.write('due', 'v');
  expect(await left()).toBe(a);
});
