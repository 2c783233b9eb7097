import { expect, test, vi } from 'vitest';
import { startReplay, Target } from '../../../test/support/services/hint-replaying.ts';
import { a, b, keep, openStore, valuesOf, warningsOf } from '../../../test/support/services/hinting-node.ts';
import { written } from '../../../test/support/services/single-replica.ts';
import { errorsOf, keyOf, replace } from '../../../test/support/services/wired-node.ts';
import { emptyContext } from '../../core/causality/record.ts';
import { nodeId } from '../../core/identity.ts';

test('stores a hint for each replica while all are down, and replays them when they are up', async () => {
  const store = await openStore();
  expect(written(await store.write('k', 'v')).hinted).toBe(2);
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  const { look: poll } = startReplay(store, targets);
  await poll();
  expect([targets.a.values('k'), targets.b.values('k'), store.replayed]).toEqual([['v'], [], ['a 1']]);
  targets.b.up = true;
  await poll();
  expect([targets.b.values('k'), store.replayed, store.hints.bytes]).toEqual([['v'], ['a 1', 'b 1'], 0]);
});

test('hints survive a restart', async () => {
  const before = await openStore();
  await before.write('k', 'v');
  const after = await openStore(before.engine);
  const targets = { a: new Target(), b: new Target() };
  const { look: poll } = startReplay(after, targets);
  await poll();
  expect([targets.a.values('k'), targets.b.values('k'), after.hints.bytes]).toEqual([['v'], ['v'], 0]);
});

test('keeps and retries an unconfirmed hint', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.a.response = 'unreachable';
  const { look: poll } = startReplay(store, targets);
  await poll();
  await poll();
  expect([targets.a.deliveries, store.hints.targets().get(a)?.count]).toEqual([2, 1]);
  targets.a.response = 'confirmed';
  await poll();
  expect([targets.a.values('k'), store.hints.bytes]).toEqual([['v'], 0]);
});

test('a rejected hint does not block later hints', async () => {
  const store = await openStore();
  for (const name of ['k1', 'k2', 'k3']) await store.write(name, 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.a.before = async (recordKey) => {
    targets.a.response = Buffer.from(recordKey).toString().endsWith('k1') ? 'rejected' : 'confirmed';
  };
  const { look: poll, rejected } = startReplay(store, targets, { inFlightMax: 1 });
  await poll();
  await poll();
  expect([targets.a.values('k1'), targets.a.values('k2'), targets.a.values('k3')]).toEqual([
    [],
    ['v'],
    ['v'],
  ]);
  expect(store.hints.targets().get(a)?.count).toBe(1);
  expect(store.replayed.filter((line) => line.startsWith('a'))).toEqual(['a 2']);
  // Each rejection requests a repair, because the target can't accept the hint until its record is repaired.
  expect(rejected).toEqual([`default\0k1`, `default\0k1`]);
});

test('backs off from a target that rejects every hint, until it accepts one or goes down', async () => {
  const store = await openStore();
  for (const name of ['k1', 'k2']) await store.write(name, 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  targets.a.response = 'rejected';
  const { look: poll, rejected } = startReplay(store, targets);
  const triesWithin = async (seconds: number): Promise<number> => {
    const before = targets.a.deliveries;
    for (let i = 0; i < 2 * seconds; i++) await poll();
    return (targets.a.deliveries - before) / 2;
  };
  // The attempts are at 0.5, 1.5, 3.5, 7.5, 15.5, 31.5 and 61.5 seconds, and then every 30 seconds.
  expect(await triesWithin(30)).toBe(5);
  expect(await triesWithin(32)).toBe(2);
  expect(await triesWithin(60)).toBe(2);
  expect(rejected.length).toBe(18);
  targets.a.up = false;
  await poll();
  targets.a.up = true;
  expect(await triesWithin(3)).toBe(2);
  // Once k1 is repaired, the target accepts a hint, which resets the backoff.
  targets.a.before = async (recordKey) => {
    targets.a.response = Buffer.from(recordKey).toString().endsWith('k1') ? 'confirmed' : 'rejected';
  };
  await poll();
  expect([targets.a.values('k1'), store.hints.targets().get(a)?.count]).toEqual([['v'], 1]);
  const before = targets.a.deliveries;
  await poll();
  expect(targets.a.deliveries).toBe(before + 1);
});

test('resends a hint that was replaced while in flight', async () => {
  const store = await openStore();
  const first = written(await store.write('k', 'old'));
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  targets.a.before = async () => {
    targets.a.before = () => Promise.resolve();
    await store.write('k', 'new', first.context);
  };
  const { look: poll } = startReplay(store, targets);
  await poll();
  expect([targets.a.values('k'), store.hints.targets().get(a)?.count]).toEqual([['old'], 1]);
  await poll();
  expect([targets.a.values('k'), store.hints.targets().get(a)]).toEqual([['new'], undefined]);
});

test('a duplicate delivery changes nothing, and the hint is eventually removed', async () => {
  const store = await openStore();
  for (const name of ['k1', 'k2']) await store.write(name, 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  const { look: poll } = startReplay(store, targets);
  store.time.rarePaths.add('hint-delivered-twice');
  await poll();
  expect([targets.a.deliveries, store.hints.targets().get(a)?.count, store.replayed]).toEqual([2, 2, []]);
  store.time.rarePaths.clear();
  store.time.rarePaths.add('hint-batch-of-one');
  await poll();
  expect([targets.a.deliveries, store.hints.targets().get(a)?.count, store.replayed]).toEqual([
    3,
    1,
    ['a 1'],
  ]);
  await poll();
  expect([targets.a.values('k1'), targets.a.values('k2')]).toEqual([['v'], ['v']]);
  expect(store.hints.targets().get(a)).toBe(undefined);
});

test('a stop waits for the in-flight hint and sends no more', async () => {
  const store = await openStore();
  for (const name of ['k1', 'k2']) await store.write(name, 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  let stopped: Promise<void> | undefined;
  const { look: poll, replay } = startReplay(store, targets, { inFlightMax: 1 });
  targets.a.before = async () => {
    stopped ??= replay.stop();
  };
  await poll();
  await stopped;
  await store.engine.close();
  await poll();
  expect([targets.a.deliveries, errorsOf(store)]).toEqual([1, []]);
});

test('rejects a record that is too large to send, so that it cannot block later hints', async () => {
  const store = await openStore();
  const first = written(await store.write('k', 'x'.repeat(60 * 1024)));
  const before = store.hints.bytes;
  expect(await store.write('k', 'y'.repeat(60 * 1024), emptyContext)).toMatchObject({
    kind: 'rejected',
    why: 'record-too-large',
  });
  expect(store.hints.bytes).toBe(before);
  // A write that shrinks the record is accepted.
  expect(valuesOf(written(await store.write('k', 'z', first.context)).record)).toEqual(['z']);
});

test('sends the oldest hints first, up to the in-flight limit', async () => {
  const store = await openStore();
  // Hints of equal age sort by key.
  for (const name of ['c', 'b', 'a']) {
    await store.write(name, 'v');
    store.time.advance(2);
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
  const { look: poll, replay } = startReplay(store, targets, { inFlightMax: 2 });
  const looking = poll();
  while (order.length < 2) await new Promise((resolve) => setImmediate(resolve));
  for (let i = 0; i < 20; i++) await new Promise((resolve) => setImmediate(resolve));
  expect(order).toEqual(['c', 'b']);
  release();
  while (order.length < 3) await new Promise((resolve) => setImmediate(resolve));
  release();
  await looking;
  expect([order, store.hints.targets().get(a), replay.delivered]).toEqual([['c', 'b', 'a'], undefined, 3]);
});

test('limits the bytes per second to a target, and charges the background throttle', async () => {
  const store = await openStore();
  for (const name of ['k1', 'k2', 'k3']) await store.write(name, 'x'.repeat(5_000));
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  const { look: poll, granted } = startReplay(store, targets, { bytesPerSecond: 5_000 });
  await poll();
  // The first hint is charged in full, so the second waits for one second.
  expect(targets.a.deliveries).toBe(1);
  await poll(1_000);
  expect(targets.a.deliveries).toBe(2);
  await poll(1_000);
  expect([targets.a.deliveries, store.hints.targets().get(a)]).toEqual([3, undefined]);
  expect(granted.length).toBe(3);
  expect(granted.every((bytes) => bytes > 5_000)).toBe(true);
});

test('a stop does not wait for the rate limit', async () => {
  const store = await openStore();
  for (const name of ['k1', 'k2']) await store.write(name, 'x'.repeat(5_000));
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  const { look: poll, replay } = startReplay(store, targets, { bytesPerSecond: 10 });
  await poll();
  await replay.stop();
  expect([targets.a.deliveries, store.hints.targets().get(a)?.count]).toEqual([1, 1]);
});

test('drops and counts a hint that may be older than tombstones that its target has collected', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  targets.a.response = 'outdated';
  const { look: poll } = startReplay(store, targets);
  await poll();
  expect([store.dropped, store.replayed, store.hints.targets().get(a)]).toEqual([
    ['a outdated'],
    [],
    undefined,
  ]);
});

test('logs dropped hints for acknowledged writes per target, once a minute and at shutdown', async () => {
  const store = await openStore();
  const { record } = written(await store.write('k1', 'v'));
  await store.write('k2', 'v');
  await keep(store, 'k3', record);
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  targets.a.response = 'outdated';
  targets.b.response = 'outdated';
  const { look: poll, replay } = startReplay(store, targets);
  await poll();
  expect([store.dropped.length, warningsOf(store)]).toEqual([3, []]);
  await poll(60_000);
  expect(warningsOf(store)).toEqual(['a 2']);
  targets.b.up = true;
  await poll();
  await replay.stop();
  expect([store.dropped.length, warningsOf(store)]).toEqual([5, ['a 2', 'b 2']]);
});

test('a write that only this node knows is sent with the watermark from its first attempt', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  await keep(store, 'other', written(await store.write('x', 'v')).record);
  const targets = { a: new Target(), b: new Target() };
  targets.a.response = 'unreachable';
  targets.b.up = false;
  const { look: poll } = startReplay(store, targets, { inFlightMax: 1, replicas: [a, b] });
  await poll();
  expect(targets.a.marks).toEqual([42]);
  // From here on, the other target's hint could predate a deletion, so it records the current watermark.
  expect(store.hints.get(b, keyOf('k'))).toMatchObject({ unsent: false, receiverMark: 42 });
  expect(store.hints.get(b, keyOf('x'))).toMatchObject({ unsent: true, receiverMark: 7 });
  // A hint that another node has already seen keeps its original watermark.
  targets.a.response = 'confirmed';
  await poll();
  expect(targets.a.marks.slice(1).sort()).toEqual([3, 42, 42]);
});

test('a queued hint uses the watermark from when the hint for another target was sent', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  targets.b.up = false;
  let heard = 42;
  const { look: poll } = startReplay(store, targets, {
    markOf: () => heard,
    // While the hint for `a` waits for the throttle, the hint for `b` is sent.
    take: async () => {
      await store.hints.aboutToSend(a, keyOf('k'), heard);
      heard = 50;
    },
  });
  await poll();
  expect(targets.a.marks).toEqual([42]);
});

test('hints expire while their target is down, unless they counted toward an acknowledged write', async () => {
  const store = await openStore();
  const { record } = written(await store.write('counted', 'v'));
  await keep(store, 'k', record, { target: a });
  await keep(store, 'k', record, { target: b, counted: true });
  const targets = { a: new Target(), b: new Target() };
  targets.a.up = false;
  targets.b.up = false;
  const { look: poll } = startReplay(store, targets, { ageMsMax: 60_000 });
  await poll(50_000);
  expect(store.dropped).toEqual([]);
  await poll(11_000);
  // Run the next sweep.
  await poll(4_000);
  expect(store.dropped).toEqual(['a too-old']);
  expect([store.hints.targets().get(a)?.count, store.hints.targets().get(b)?.count]).toEqual([1, 2]);
});

test('only one expiry sweep reads the hints that never expire', async () => {
  const store = await openStore();
  const { record } = written(await store.write('counted', 'v'));
  for (const name of ['k1', 'k2']) await keep(store, name, record, { target: b, counted: true });
  const targets = { a: new Target(), b: new Target() };
  targets.a.up = false;
  targets.b.up = false;
  let setBackMicros = 0;
  const { wallMicros } = store.env.clock;
  replace(store.env.clock, { wallMicros: () => wallMicros() - setBackMicros });
  const { look: poll } = startReplay(store, targets, { ageMsMax: 60_000 });
  await poll(64_000);
  await poll(3_000);
  const read = vi.spyOn(store.hints, 'at');
  await poll(3_000);
  expect(read).toHaveBeenCalledTimes(0);
  // The sweep still finds later hints.
  setBackMicros = 69_000_000;
  await keep(store, 'k3', record, { target: b });
  setBackMicros = 0;
  await poll(3_000);
  expect([store.dropped, read.mock.calls.length]).toEqual([['b too-old'], 1]);
  // It also finds hints that sort earlier because the clock jumped back.
  setBackMicros = 100_000_000;
  await poll(3_000);
  setBackMicros = 0;
  read.mockClear();
  await poll(3_000);
  expect(read.mock.calls.map(([node]) => node).sort()).toEqual([a, b, b, b]);
  read.mockRestore();
});

test('a hint that was replayed before the store was rolled back keeps its original watermark', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  const settled = [{ store: store.identity.replica, newest: Number.MAX_SAFE_INTEGER }];
  await startReplay(store, targets, { settled }).look();
  expect([targets.a.marks, targets.b.marks]).toEqual([[7], [7]]);
});

test('sends a misplaced hint to the current replicas, and removes it once all have it', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const c = nodeId('c');
  const targets = { a: new Target(), b: new Target(), c: new Target() };
  targets.a.up = false;
  targets.c.response = 'unreachable';
  const { look: poll } = startReplay(store, targets, { replicas: [b, c] });
  await poll();
  expect([targets.a.deliveries, targets.b.values('k'), store.hints.targets().get(a)?.count]).toEqual([
    0,
    ['v'],
    1,
  ]);
  // On the first attempt, the hint can't predate a deletion. After that it can, and its watermark belongs to another store.
  expect(targets.b.marks).not.toContain(0);
  targets.c.response = 'confirmed';
  targets.a.up = true;
  await poll();
  expect(targets.b.marks).toContain(0);
  expect([targets.a.deliveries, targets.c.values('k'), store.hints.targets().get(a)]).toEqual([
    0,
    ['v'],
    undefined,
  ]);
});

test('retries a misplaced hint at an unreachable replica while its target stays down', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const c = nodeId('c');
  const targets = { a: new Target(), b: new Target(), c: new Target() };
  targets.a.up = false;
  targets.b.up = false;
  targets.c.up = false;
  const { look: poll } = startReplay(store, targets, { replicas: [c] });
  await poll();
  // No replica is up, so the hint stays unsent.
  expect([targets.c.deliveries, store.hints.get(a, keyOf('k'))?.unsent]).toEqual([0, true]);
  targets.c.up = true;
  await poll(31_000);
  expect([targets.c.values('k'), store.hints.targets().size]).toEqual([['v'], 0]);
  expect(targets.c.marks[0]).toBe(42);
});

test('a hint that one replica accepted is not lost when another rejects it as outdated', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { b: new Target(), c: new Target() };
  targets.c.response = 'outdated';
  const { look: poll } = startReplay(store, targets, { replicas: [b, nodeId('c')] });
  await poll();
  expect([targets.b.values('k'), store.hints.targets().get(a), store.dropped]).toEqual([
    ['v'],
    undefined,
    [],
  ]);
});

test('sends the hints for a former member to the current replicas', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { b: new Target() };
  const { look: poll } = startReplay(store, targets, { replicas: [b] });
  await poll();
  expect([targets.b.values('k'), store.hints.bytes]).toEqual([['v'], 0]);
});

test('drops and counts the hints of a deleted bucket', async () => {
  const store = await openStore();
  await store.write('k', 'v');
  const targets = { a: new Target(), b: new Target() };
  const { look: poll } = startReplay(store, targets, { replicas: undefined });
  await poll();
  expect([store.dropped.toSorted(), store.hints.bytes, targets.a.deliveries]).toEqual([
    ['a no-bucket', 'b no-bucket'],
    0,
    0,
  ]);
});
