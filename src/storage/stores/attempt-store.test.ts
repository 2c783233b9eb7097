import { expect, test, vi } from 'vitest';
import type { RememberedAttempt } from '../../core/causality/request-history.ts';
import { partitionId, replicaId } from '../../core/identity.ts';
import { retryWindowMs } from '../../core/linearizable/request-history.ts';
import { crc32 } from '../../env/crc32.ts';
import { systemEnv } from '../../env/system-env.ts';
import { hashRequest } from '../core/attempt-index.ts';
import { GroupCommit } from '../engines/group-commit.ts';
import { openMemoryEngine } from '../engines/memory.ts';
import { type AttemptStore, openAttemptStore } from './attempt-store.ts';
import { openRequestStore } from './request-store.ts';

const recordKey = Buffer.from('default\0k');
const idOf = (number: number): Uint8Array => new Uint8Array(Uint32Array.of(number, 0, 0, 0).buffer);
const attemptOf = (counter: number): RememberedAttempt => ({
  dot: { replica: replicaId(Number.MAX_SAFE_INTEGER), epoch: 2 ** 32 - 1, counter },
  fingerprint: -1,
  writtenAt: 2 ** 52 + counter,
  outrankedAt: counter % 2 === 0 ? 7 : undefined,
});
const knows = (store: AttemptStore, number: number): boolean =>
  store.find(recordKey, idOf(number)).length > 0;
const synced = (): number => Number.POSITIVE_INFINITY;
const noOverflow = (): void => expect.unreachable('the history must not overflow');

function newDisk() {
  const engine = openMemoryEngine();
  const commit = new GroupCommit({ engine, env: systemEnv() });
  const running = { ms: 1, now: (): number => running.ms };
  const open = async (): Promise<AttemptStore> => {
    await commit.flush();
    return await openAttemptStore({ engine, commit, crc32, running });
  };
  /** Adds entries to the batch of one record. */
  const add = (store: AttemptStore, from: number, to = from): Promise<void> => {
    const written = commit.write({ kind: 'put', key: Buffer.of(1), value: Buffer.of(1) }, { sync: true });
    for (let number = from; number <= to; number++) store.add(recordKey, idOf(number), attemptOf(number));
    return written;
  };
  const keys = async (): Promise<Uint8Array[]> => {
    await commit.flush();
    const found: Uint8Array[] = [];
    for await (const [key] of engine.entries({ from: Buffer.of(9), to: Buffer.of(10) })) found.push(key);
    return found;
  };
  return { engine, commit, running, open, add, keys };
}

test('the hash of a request never changes', () => {
  expect(hashRequest(recordKey, idOf(1), { high: 0, low: 0 })).toMatchInlineSnapshot(`
    {
      "high": 771765399,
      "low": 469356428,
    }
  `);
});

test("the entries of a batch take one operation in their records' write", async () => {
  const { engine, open, add } = newDisk();
  const store = await open();
  const write = vi.spyOn(engine, 'write');
  const written = add(store, 1, 30);
  expect(store.find(recordKey, idOf(30))).toEqual([attemptOf(30)]);
  await written;
  expect(write.mock.calls.map(([operations]) => operations.length)).toEqual([2]);
});

test('finds every entry after a restart, and reads only the indexes of large segments', async () => {
  const { engine, open, add } = newDisk();
  const store = await open();
  await add(store, 1, 70_000);
  await store.trim(synced, noOverflow);
  await add(store, 1);
  const entries = vi.spyOn(engine, 'entries');
  for (const each of [store, await open()]) {
    for (let number = 2; number <= 70_000; number += 97)
      expect(each.find(recordKey, idOf(number))).toEqual([attemptOf(number)]);
    expect(each.find(recordKey, idOf(1))).toHaveLength(2);
    expect([knows(each, 70_001), each.find(Buffer.from('other'), idOf(1)), each.hasGap]).toEqual([
      false,
      [],
      false,
    ]);
  }
  await (await open()).trim(synced, noOverflow);
  await open();
  entries.mockClear();
  const reopened = await open();
  const packScans = entries.mock.calls.filter(([{ from }]) => from[12] === 1);
  expect(packScans.map(([{ from }]) => from[11])).toEqual([8, 11, 14]);
  expect(knows(reopened, 70_000)).toBe(true);
});

test('keeps an entry until the retry window has passed and every replica has synced, and then frees everything', async () => {
  const { running, open, add, keys } = newDisk();
  const store = await open();
  await add(store, 1, 500);
  running.ms += retryWindowMs;
  await store.trim(synced, noOverflow);
  running.ms += retryWindowMs;
  await store.trim(() => 0, noOverflow);
  expect([knows(store, 1), knows(store, 500)]).toEqual([true, true]);
  await store.trim(synced, noOverflow);
  expect([knows(store, 1), store.bytes, store.hasGap, await keys()]).toEqual([false, 0, false, []]);
});

test('beyond its limits, it gives up old entries first, and then reports a gap', async () => {
  const { running, open, add } = newDisk();
  const restarts = async (from: number, to: number): Promise<AttemptStore> => {
    for (let number = from; number <= to; number++) await add(await open(), number);
    return await open();
  };
  await restarts(1, 2);
  running.ms += 2 * retryWindowMs;
  let store = await restarts(3, 65);
  await store.trim(() => 0, noOverflow);
  expect([1, 2, 3].map((number) => knows(store, number))).toEqual([true, false, true]);
  expect(store.hasGap).toBe(false);

  store = await restarts(66, 67);
  const onOverflow = vi.fn();
  await store.trim(() => 0, onOverflow);
  expect([knows(store, 3), knows(store, 4), onOverflow.mock.calls.length]).toEqual([false, true, 1]);
  expect((await open()).hasGap).toBe(true);
});

test.for(['corrupt', 'missing'])('a %s pack is a gap', async (damage) => {
  const { engine, open, add, keys } = newDisk();
  const store = await open();
  for (let number = 1; number <= 100; number++) await add(store, number);
  const key = (await keys())[0] as Uint8Array;
  const operation =
    damage === 'corrupt'
      ? ({ kind: 'put', key, value: Buffer.alloc(64) } as const)
      : ({ kind: 'delete', key } as const);
  await engine.write([operation], { sync: true });
  expect([knows(store, 1), store.hasGap]).toEqual([false, true]);
  await engine.write([{ kind: 'delete', key: (await keys())[0] as Uint8Array }], { sync: true });
  const reopened = await open();
  expect([knows(reopened, 2), reopened.hasGap]).toEqual([true, true]);
});

test('shares its keyspace with the history of linearizable keys, whose cleanup leaves it alone', async () => {
  const { engine, commit, running, open, add, keys } = newDisk();
  const store = await open();
  await add(store, 1, 100);
  store.noteGap();
  const own = await keys();
  // The previous release reads a partition from bytes 6 to 9 of every key.
  expect(own.filter(({ length }) => length < 10)).toEqual([]);

  const requests = await openRequestStore({ engine, commit, crc32, running });
  const evicted = [{ id: new Uint8Array(8), body: 0, stamp: 1 }];
  requests.add({ recordKey, partition: partitionId(0) }, { evicted, gap: undefined });
  for (let generation = 0; generation < 2; generation++) {
    await commit.flush();
    running.ms += retryWindowMs + 1;
    requests.trim((error) => expect.unreachable(String(error)));
  }
  await requests.forget(() => true);
  await requests.close();
  expect((await keys()).filter(({ length }) => length > 1)).toEqual(own);
  expect(knows(await open(), 100)).toBe(true);
});

test('a gap survives a restart, and ends after the retry window', async () => {
  const { running, open, keys } = newDisk();
  (await open()).noteGap();
  running.ms += retryWindowMs - 1;
  const store = await open();
  expect(store.hasGap).toBe(true);
  running.ms += 1;
  await store.trim(synced, noOverflow);
  expect([store.hasGap, await keys()]).toEqual([false, []]);
});

test("adopts another store's recent entries once, and doesn't chase new ones", async () => {
  const [from, to] = [newDisk(), newDisk()];
  const [source, target] = [await from.open(), await to.open()];
  await from.add(source, 9_999);
  from.running.ms += 2 * retryWindowMs;
  await from.add(source, 1, 6_000);
  await to.add(target, 1);
  let after: Uint8Array = new Uint8Array(0);
  do {
    const page = await source.page(after);
    await target.adopt(page.entries);
    after = page.next;
    from.running.ms++;
    await from.add(source, 10_000, 15_000);
  } while (after.length > 0);
  const store = await to.open();
  expect([1, 6_000, 9_999].map((number) => store.find(recordKey, idOf(number)).length)).toEqual([1, 1, 0]);
});
