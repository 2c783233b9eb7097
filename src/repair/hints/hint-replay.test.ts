import { expect, test, vi } from 'vitest';
import { FakeEnv } from '../../../test/support/fakes/fake-env.ts';
import { startReplay, Target } from '../../../test/support/services/hint-replaying.ts';
import {
  a,
  b,
  keep,
  keyOf,
  openStore,
  valuesOf,
  written,
} from '../../../test/support/services/hinting-node.ts';
import { emptyContext } from '../../core/causality/record.ts';
import { nodeId } from '../../core/identity.ts';

test('a write while all homes are down is kept for each, and handed over when they are up', async () => {
  const store = await openStore();
  expect(written(await store.write('k', 'v')).hinted).toBe(2);
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  const { look, replayed } = startReplay(store.hints, targets);
  await look();
  expect([targets.a.values('k'), targets.b.values('k'), replayed]).toEqual([['v'], [], ['a 1']]);
  targets.b.up = true;
  await look();
  expect([targets.b.values('k'), replayed, store.hints.bytes]).toEqual([['v'], ['a 1', 'b 1'], 0]);
});

test('hints survive a restart', async () => {
  const before = await openStore();
  await before.write('k', 'v');
  const after = await openStore(before.engine);
  const targets = { a: new Target(), b: new Target() };
  const { look } = startReplay(after.hints, targets);
  await look();
  expect([targets.a.values('k'), targets.b.values('k'), after.hints.bytes]).toEqual([['v'], ['v'], 0]);
});

test('an unconfirmed hint stays, and is tried again', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.a.response = 'unreachable';
  const { look } = startReplay(store.hints, targets);
  await look();
  await look();
  expect([targets.a.deliveries, store.hints.targets().get(a)?.count]).toEqual([2, 1]);
  targets.a.response = 'confirmed';
  await look();
  expect([targets.a.values('k'), store.hints.bytes]).toEqual([['v'], 0]);
});

test('a hint that is refused does not hold back those behind it', async () => {
  const store = await openStore();
  for (const name of ['k1', 'k2', 'k3']) await store.write(name, 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.a.before = async (recordKey) => {
    targets.a.response = Buffer.from(recordKey).toString().endsWith('k1') ? 'refused' : 'confirmed';
  };
  const { look, replayed, refused: rejected } = startReplay(store.hints, targets, { inFlightMax: 1 });
  await look();
  await look();
  expect([targets.a.values('k1'), targets.a.values('k2'), targets.a.values('k3')]).toEqual([
    [],
    ['v'],
    ['v'],
  ]);
  expect(store.hints.targets().get(a)?.count).toBe(1);
  expect(replayed.filter((line) => line.startsWith('a'))).toEqual(['a 2']);
  // Somebody is told each time: the target's record has to be repaired before it takes the hint.
  expect(rejected).toEqual([`default\0k1`, `default\0k1`]);
});

test('a target that refuses all it is handed is tried more and more rarely, until it takes something or was away', async () => {
  const store = await openStore();
  for (const name of ['k1', 'k2']) await store.write(name, 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  targets.a.response = 'refused';
  const { look, refused: rejected } = startReplay(store.hints, targets);
  const triesWithin = async (seconds: number): Promise<number> => {
    const before = targets.a.deliveries;
    for (let i = 0; i < 2 * seconds; i++) await look();
    return (targets.a.deliveries - before) / 2;
  };
  // At 0.5, 1.5, 3.5, 7.5 and 15.5 seconds; at 31.5 and 61.5; and every 30 seconds from there.
  expect(await triesWithin(30)).toBe(5);
  expect(await triesWithin(32)).toBe(2);
  expect(await triesWithin(60)).toBe(2);
  expect(rejected.length).toBe(18);
  targets.a.up = false;
  await look();
  targets.a.up = true;
  expect(await triesWithin(3)).toBe(2);
  // k1 is repaired, and the target takes hints again: what it refuses now is tried as soon as at first.
  targets.a.before = async (recordKey) => {
    targets.a.response = Buffer.from(recordKey).toString().endsWith('k1') ? 'confirmed' : 'refused';
  };
  await look();
  expect([targets.a.values('k1'), store.hints.targets().get(a)?.count]).toEqual([['v'], 1]);
  const before = targets.a.deliveries;
  await look();
  expect(targets.a.deliveries).toBe(before + 1);
});

test('a hint that was replaced while it was handed over is handed over again', async () => {
  const store = await openStore();
  const first = written(await store.write('k', 'old'));
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  targets.a.before = async () => {
    targets.a.before = () => Promise.resolve();
    await store.write('k', 'new', first.context);
  };
  const { look } = startReplay(store.hints, targets);
  await look();
  expect([targets.a.values('k'), store.hints.targets().get(a)?.count]).toEqual([['old'], 1]);
  await look();
  expect([targets.a.values('k'), store.hints.targets().get(a)]).toEqual([['new'], undefined]);
});

test('a hint that is handed over again on a rare path changes nothing, and goes in the end', async () => {
  const store = await openStore();
  for (const name of ['k1', 'k2']) await store.write(name, 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  const env = new FakeEnv();
  const { look, replayed } = startReplay(store.hints, targets, { env });
  env.rarePaths.add('hint-delivered-twice');
  await look();
  expect([targets.a.deliveries, store.hints.targets().get(a)?.count, replayed]).toEqual([2, 2, []]);
  env.rarePaths.clear();
  env.rarePaths.add('hint-batch-of-one');
  await look();
  expect([targets.a.deliveries, store.hints.targets().get(a)?.count, replayed]).toEqual([3, 1, ['a 1']]);
  await look();
  expect([targets.a.values('k1'), targets.a.values('k2')]).toEqual([['v'], ['v']]);
  expect(store.hints.targets().get(a)).toBe(undefined);
});

test('a stop waits for the hint on its way and begins no other', async () => {
  const store = await openStore();
  for (const name of ['k1', 'k2']) await store.write(name, 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  let stopped: Promise<void> | undefined;
  const { look, replay, errors } = startReplay(store.hints, targets, { inFlightMax: 1 });
  targets.a.before = async () => {
    stopped ??= replay.stop();
  };
  await look();
  await stopped;
  await store.engine.close();
  await look();
  expect([targets.a.deliveries, errors]).toEqual([1, []]);
});

test('a record that no peer could be sent is refused, so that it cannot stop the hints behind it', async () => {
  const store = await openStore();
  const first = written(await store.write('k', 'x'.repeat(60 * 1024)));
  const before = store.hints.bytes;
  expect(await store.write('k', 'y'.repeat(60 * 1024), emptyContext)).toMatchObject({
    kind: 'refused',
    why: 'record-too-large',
  });
  expect(store.hints.bytes).toBe(before);
  // What shrinks it passes.
  expect(valuesOf(written(await store.write('k', 'z', first.context)).record)).toEqual(['z']);
});

test('the oldest hints go first, and so many at once as may be on their way', async () => {
  const store = await openStore();
  // Places of equal age are in the order of the keys, and a timer of 1 ms may end within the millisecond of the clock.
  for (const name of ['c', 'b', 'a']) {
    await store.write(name, 'v');
    const keptAtMs = Date.now();
    while (Date.now() <= keptAtMs + 1) await new Promise((resolve) => setImmediate(resolve));
  }
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  const order: string[] = [];
  let release = (): void => undefined;
  targets.a.before = (recordKey) => {
    order.push(Buffer.from(recordKey).toString().slice(-1));
    return new Promise((resolve) => {
      const before = release;
      release = () => {
        before();
        resolve();
      };
    });
  };
  const { look, replay } = startReplay(store.hints, targets, { inFlightMax: 2 });
  const looking = look();
  while (order.length < 2) await new Promise((resolve) => setImmediate(resolve));
  for (let i = 0; i < 20; i++) await new Promise((resolve) => setImmediate(resolve));
  expect(order).toEqual(['c', 'b']);
  release();
  while (order.length < 3) await new Promise((resolve) => setImmediate(resolve));
  release();
  await looking;
  expect([order, store.hints.targets().get(a), replay.delivered]).toEqual([['c', 'b', 'a'], undefined, 3]);
});

test('a target is handed so many bytes a second, and what goes takes its tokens from background work', async () => {
  const store = await openStore();
  for (const name of ['k1', 'k2', 'k3']) await store.write(name, 'x'.repeat(5_000));
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  const { look, granted } = startReplay(store.hints, targets, { bytesPerSecond: 5_000 });
  await look();
  // The first is charged in full, and the next waits a second for it.
  expect(targets.a.deliveries).toBe(1);
  await look(1_000);
  expect(targets.a.deliveries).toBe(2);
  await look(1_000);
  expect([targets.a.deliveries, store.hints.targets().get(a)]).toEqual([3, undefined]);
  expect(granted.length).toBe(3);
  expect(granted.every((bytes) => bytes > 5_000)).toBe(true);
});

test('a stop does not wait for the rate', async () => {
  const store = await openStore();
  for (const name of ['k1', 'k2']) await store.write(name, 'x'.repeat(5_000));
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  const { look, replay } = startReplay(store.hints, targets, { bytesPerSecond: 10 });
  await look();
  await replay.stop();
  expect([targets.a.deliveries, store.hints.targets().get(a)?.count]).toEqual([1, 1]);
});

test('a hint that may be older than deletions which its target has collected is dropped, and counted', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  targets.a.response = 'outdated';
  const { look, dropped, replayed } = startReplay(store.hints, targets);
  await look();
  expect([dropped, replayed, store.hints.targets().get(a)]).toEqual([['a outdated'], [], undefined]);
});

test('of dropped hints that count somebody is told: how many for each target, once a minute and at the end', async () => {
  const store = await openStore();
  const { record } = written(await store.write('k1', 'v'));
  await store.write('k2', 'v');
  await keep(store, 'k3', record);
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  targets.a.response = 'outdated';
  targets.b.response = 'outdated';
  const { look, replay, dropped, countedDropped } = startReplay(store.hints, targets);
  await look();
  expect([dropped.length, countedDropped]).toEqual([3, []]);
  await look(60_000);
  expect(countedDropped).toEqual(['a 2']);
  targets.b.up = true;
  await look();
  await replay.stop();
  expect([dropped.length, countedDropped]).toEqual([5, ['a 2', 'b 2']]);
});

test('what only this node knows cannot be older than any deletion: it goes with the mark of the first time that it is sent', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  await keep(store, 'other', written(await store.write('x', 'v')).record);
  const targets = { a: new Target(), b: new Target() };
  targets.a.response = 'unreachable';
  targets.b.up = false;
  const { look } = startReplay(store.hints, targets, { inFlightMax: 1, homes: [a, b] });
  await look();
  expect(targets.a.marks).toEqual([42]);
  // The other target's hint may be older than a deletion from now on, and says since when.
  expect(store.hints.get(b, keyOf('k'))).toMatchObject({ unsent: false, receiverMark: 42 });
  expect(store.hints.get(b, keyOf('x'))).toMatchObject({ unsent: true, receiverMark: 7 });
  // A hint that another node had taken before goes with the mark of its time.
  targets.a.response = 'confirmed';
  await look();
  expect(targets.a.marks.slice(1).sort()).toEqual([3, 42, 42]);
});

test('a hint that waited for its turn while one for another target was sent goes with the mark of that time', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  let heard = 42;
  const { look } = startReplay(store.hints, targets, {
    markOf: () => heard,
    // The turn of the hint for a: meanwhile the one for b is sent.
    take: async () => {
      await store.hints.aboutToSend(a, keyOf('k'), heard);
      heard = 50;
    },
  });
  await look();
  expect(targets.a.marks).toEqual([42]);
});

test('hints grow too old while their target is away, but those that a client was told count', async () => {
  const store = await openStore();
  const { record } = written(await store.write('counted', 'v'));
  await keep(store, 'k', record, { target: a });
  await keep(store, 'k', record, { target: b, counted: true });
  const targets = { a: new Target(), b: new Target() };
  targets.a.up = false;
  targets.b.up = false;
  // The store keeps hints by the clock of the machine.
  const startedMicros = Date.now() * 1_000;
  const env = new FakeEnv();
  const wallMicros = (): number => startedMicros + env.clock.monotonicMs() * 1_000;
  const { look, dropped } = startReplay(store.hints, targets, { env, wallMicros, ageMsMax: 60_000 });
  await look(50_000);
  expect(dropped).toEqual([]);
  await look(11_000);
  // The next search.
  await look(4_000);
  expect(dropped).toEqual(['a too-old']);
  expect([store.hints.targets().get(a)?.count, store.hints.targets().get(b)?.count]).toEqual([1, 2]);
});

test('counted hints that stay however old they are get read by one search for old ones, and no more', async () => {
  const store = await openStore();
  const { record } = written(await store.write('counted', 'v'));
  for (const name of ['k1', 'k2']) await keep(store, name, record, { target: b, counted: true });
  const targets = { a: new Target(), b: new Target() };
  targets.a.up = false;
  targets.b.up = false;
  const startedMicros = Date.now() * 1_000;
  const env = new FakeEnv();
  let setBackMicros = 0;
  const wallMicros = (): number => startedMicros + env.clock.monotonicMs() * 1_000 - setBackMicros;
  const { look, dropped } = startReplay(store.hints, targets, { env, wallMicros, ageMsMax: 60_000 });
  await look(64_000);
  await look(3_000);
  const read = vi.spyOn(store.hints, 'at');
  await look(3_000);
  expect(read).toHaveBeenCalledTimes(0);
  // What comes behind them is found.
  await keep(store, 'k3', record, { target: b });
  await look(3_000);
  expect([dropped, read.mock.calls.length]).toEqual([['b too-old'], 1]);
  // And so is what came before them in the order, because the clock was set back.
  setBackMicros = 100_000_000;
  await look(3_000);
  setBackMicros = 0;
  read.mockClear();
  await look(3_000);
  expect(read.mock.calls.map(([node]) => node).sort()).toEqual([a, b, b, b]);
  read.mockRestore();
});

test('a hint that the store had handed over before its directory was set back goes with the mark of that time', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  const settled = [{ store: store.identity.replicaId, newest: Number.MAX_SAFE_INTEGER }];
  await startReplay(store.hints, targets, { settled }).look();
  expect([targets.a.marks, targets.b.marks]).toEqual([[7], [7]]);
});

test('a hint whose target is no home of the key any more goes to the homes, and when all have it, it goes', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const c = nodeId('c');
  const targets = { a: new Target(), b: new Target(), c: new Target() };
  targets.a.up = false;
  targets.c.response = 'unreachable';
  const { look } = startReplay(store.hints, targets, { homes: [b, c] });
  await look();
  expect([targets.a.deliveries, targets.b.values('k'), store.hints.targets().get(a)?.count]).toEqual([
    0,
    ['v'],
    1,
  ]);
  // The first time it cannot be older than any deletion; from then on it can, and its mark is that of another store.
  expect(targets.b.marks).not.toContain(0);
  targets.c.response = 'confirmed';
  targets.a.up = true;
  await look();
  expect(targets.b.marks).toContain(0);
  expect([targets.a.deliveries, targets.c.values('k'), store.hints.targets().get(a)]).toEqual([
    0,
    ['v'],
    undefined,
  ]);
});

test('a hint that a home could not be given is tried there again while its target stays away', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const c = nodeId('c');
  const targets = { a: new Target(), b: new Target(), c: new Target() };
  targets.a.up = false;
  targets.b.up = false;
  targets.c.up = false;
  const { look } = startReplay(store.hints, targets, { homes: [c] });
  await look();
  // Nobody is there to take it: it was not sent, and what only this node knows stays so.
  expect([targets.c.deliveries, store.hints.get(a, keyOf('k'))?.unsent]).toEqual([0, true]);
  targets.c.up = true;
  await look(31_000);
  expect([targets.c.values('k'), store.hints.targets().size]).toEqual([['v'], 0]);
  expect(targets.c.marks[0]).toBe(42);
});

test('a hint that one home has taken is not lost because another one refuses it as too old', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { b: new Target(), c: new Target() };
  targets.c.response = 'outdated';
  const { look, dropped } = startReplay(store.hints, targets, { homes: [b, nodeId('c')] });
  await look();
  expect([targets.b.values('k'), store.hints.targets().get(a), dropped]).toEqual([['v'], undefined, []]);
});

test('the hints of a node that is no member any more go to the homes', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { b: new Target() };
  const { look } = startReplay(store.hints, targets, { homes: [b] });
  await look();
  expect([targets.b.values('k'), store.hints.bytes]).toEqual([['v'], 0]);
});

test('a hint of a bucket that is in the configuration no more is dropped, and counted', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  const { look, dropped } = startReplay(store.hints, targets, { homes: undefined });
  await look();
  expect([dropped.sort(), store.hints.bytes, targets.a.deliveries]).toEqual([
    ['a no-bucket', 'b no-bucket'],
    0,
    0,
  ]);
});
