import { crc32 } from 'node:zlib';
import { expect, test } from 'vitest';
import { partitionId } from '../../core/identity.ts';
import { retryWindowMs, unreadableHistory } from '../../core/linearizable/request-history.ts';
import { systemEnv } from '../../env/system-env.ts';
import { GroupCommit } from '../engines/group-commit.ts';
import { openMemoryEngine } from '../engines/memory.ts';
import { openRequestStore, type RequestStore } from './request-store.ts';

const placeOf = (bucket: string, partition = 1) => ({
  recordKey: Buffer.from(`${bucket}\0k`),
  partition: partitionId(partition),
});
const place = placeOf('locks');
const idOf = (number: number): Uint8Array => Buffer.from(String(number).padStart(8));
const gapAt = (after: number) => ({ after, upTo: after + 1, isExpired: false });

function add(store: RequestStore, stamp: number, at = place): void {
  store.add(at, { evicted: [{ id: idOf(stamp), body: 0xffff_ffff, stamp }], gap: undefined });
}

function newDisk() {
  const engine = openMemoryEngine();
  const commit = new GroupCommit({ engine, env: systemEnv() });
  const running = { ms: 0, now: (): number => running.ms };
  const open = async (): Promise<RequestStore> => {
    await commit.flush();
    return await openRequestStore({ engine, commit, crc32, running });
  };
  const keys = async (): Promise<Uint8Array[]> => {
    const found: Uint8Array[] = [];
    for await (const [key] of engine.entries({ from: Uint8Array.of(9), to: Uint8Array.of(10) }))
      found.push(key);
    return found;
  };
  return { engine, running, open, keys };
}

test('keeps a request for at least the retry window, and is empty after two windows without writes', async () => {
  const { running, open, keys } = newDisk();
  const store = await open();
  const endGeneration = (): void => {
    running.ms += retryWindowMs + 1;
    store.trim((error) => expect.unreachable(String(error)));
  };
  for (let stamp = 1; stamp <= 1_500; stamp++) add(store, stamp);
  endGeneration();
  add(store, 2_001);
  running.ms += retryWindowMs - 1;
  store.trim((error) => expect.unreachable(String(error)));
  expect(store.has(place, idOf(1))).toBe(true);
  expect((await open()).lookUp(place, idOf(1), 9_000)).toEqual({
    found: { body: 0xffff_ffff, stamp: 1 },
    gaps: [],
  });
  endGeneration();
  expect([1, 2_001].map((stamp) => store.has(place, idOf(stamp)))).toEqual([false, true]);
  endGeneration();
  // Only the state is left.
  await expect.poll(keys).toHaveLength(1);
});

test('merges surplus gaps, and expires a gap after the retry window', async () => {
  const { running, open } = newDisk();
  const store = await open();
  for (let at = 0; at <= 32; at++) {
    running.ms = at;
    store.add(place, { evicted: [], gap: gapAt(at * 10) });
  }
  running.ms = retryWindowMs + 2;
  const { gaps } = (await open()).lookUp(place, idOf(1), 9_000);
  expect(gaps.slice(0, 2)).toEqual([{ after: 0, upTo: 11, isExpired: true }, gapAt(20)]);
});

test('does not mistake a corrupt entry for a missing one', async () => {
  const { engine, open, keys } = newDisk();
  add(await open(), 1);
  await open();
  for (const key of await keys())
    await engine.write([{ kind: 'put', key, value: new Uint8Array(9) }], { sync: true });
  expect((await open()).lookUp(place, idOf(1), 9_000)).toBe(unreadableHistory);
});

test('replaces a corrupt list of gaps with one gap that expires', async () => {
  const { engine, running, open, keys } = newDisk();
  (await open()).add(place, { evicted: [], gap: gapAt(1) });
  await open();
  for (const key of await keys())
    await engine.write([{ kind: 'put', key, value: new Uint8Array(9) }], { sync: true });
  expect((await open()).lookUp(place, idOf(1), 50).gaps).toMatchObject([{ after: 0, isExpired: false }]);
  running.ms += retryWindowMs + 1;
  expect((await open()).lookUp(place, idOf(1), 60).gaps).toEqual([{ after: 0, upTo: 50, isExpired: true }]);
});

test('lists one key in pages, across generations and including queued entries', async () => {
  const { running, open } = newDisk();
  const store = await open();
  const stamps = Array.from({ length: 2_100 }, (_, at) => at + 1);
  for (const stamp of stamps) {
    if (stamp === 1_500) running.ms += retryWindowMs + 1;
    store.trim((error) => expect.unreachable(String(error)));
    add(store, stamp);
  }
  store.add(place, { evicted: [], gap: gapAt(1) });
  add(store, 9_000, placeOf('other'));
  const pages: number[][] = [];
  for (let after: Uint8Array | undefined = new Uint8Array(0); after !== undefined; ) {
    const { entries, next } = await store.page(place, after);
    pages.push(entries.map(({ stamp }) => stamp));
    after = next;
  }
  expect([pages.length, pages.flat()]).toEqual([3, stamps]);
});

test('forgets only the given buckets and partitions', async () => {
  const { open } = newDisk();
  const places = [placeOf('a'), placeOf('ab'), placeOf('ab', 2)];
  for (const each of places) add(await open(), 1, each);
  const store = await open();
  await store.forgetBucket('a');
  await store.forget((bucket, partition) => bucket === 'ab' && partition === 2);
  expect(places.map((each) => store.has(each, idOf(1)))).toEqual([false, true, false]);
});

test('repeated narrowing neither adds gaps nor widens them', async () => {
  const store = await newDisk().open();
  store.add(place, { evicted: [], gap: { ...gapAt(0), upTo: 100 } });
  const uncovered = [gapAt(10), { ...gapAt(50), upTo: 60 }, { ...gapAt(55), upTo: 70 }];
  for (let attempt = 0; attempt < 40; attempt++) store.narrow(place, store.gaps(place, 200), uncovered);
  expect(store.gaps(place, 200)).toMatchObject([...uncovered, { after: 100, upTo: 100 }]);
});
