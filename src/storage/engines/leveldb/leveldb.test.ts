import {
  closeSync,
  mkdirSync,
  mkdtempSync,
  openSync,
  readdirSync,
  rmSync,
  writeFileSync,
  writeSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { afterEach, expect, test, vi } from 'vitest';
import { openLevelDbEngine } from './leveldb.ts';

const folders: string[] = [];
afterEach(() => {
  for (const folder of folders.splice(0)) rmSync(folder, { recursive: true, force: true });
});

/** Simulates an older log whose table is still being written. LevelDB deletes it after writing the next table. */
function leaveOlderLog(path: string): void {
  writeFileSync(join(path, 'lsm', '000001.log'), '');
}

// LevelDB creates a log and then a table, numbered from one sequence. A directory with that name simulates a full disk.
test.each([
  ['log', 1],
  ['ldb', 2],
])('a flush rejects even though the compaction fails silently: %s', async (kind, ahead) => {
  const path = mkdtempSync(join(tmpdir(), 'kindred-leveldb-'));
  folders.push(path);
  const engine = await openLevelDbEngine({ path, integrityCheck: 'full' });
  const put = { kind: 'put', key: Buffer.from('a key'), value: Buffer.from('buffered') } as const;
  await engine.write([put], { sync: false });
  const numbers = readdirSync(join(path, 'lsm')).map((name) => Number(/\d+/.exec(name)?.[0] ?? 0));
  const next = String(Math.max(...numbers) + ahead).padStart(6, '0');
  mkdirSync(join(path, 'lsm', `${next}.${kind}`));
  leaveOlderLog(path);
  await expect(engine.flush()).rejects.toMatchObject({ name: 'EngineError', code: 'io-error' });
  await expect(engine.write([put], { sync: false })).rejects.toMatchObject({ code: 'io-error' });
  await engine.close();
});

test('a flush does not rewrite tables', async () => {
  const path = mkdtempSync(join(tmpdir(), 'kindred-leveldb-'));
  folders.push(path);
  const put = (name: number) =>
    ({ kind: 'put', key: Uint8Array.of(1, name), value: new Uint8Array(10_000) }) as const;
  const tables = (): readonly string[] =>
    readdirSync(join(path, 'lsm')).filter((name) => name.endsWith('.ldb'));
  const first = await openLevelDbEngine({ path, integrityCheck: 'quick' });
  await first.write(
    Array.from({ length: 200 }, (_, name) => put(name)),
    { sync: false },
  );
  await first.close();
  const engine = await openLevelDbEngine({ path, integrityCheck: 'quick' });
  const before = tables();
  expect(before).not.toEqual([]);
  for (const name of [0, 199]) {
    await engine.write([put(name)], { sync: false });
    leaveOlderLog(path);
    await engine.flush();
  }
  expect(tables()).toEqual(expect.arrayContaining([...before]));
  // There is almost always a single log, in which case the flush doesn't create a table either.
  const after = tables();
  await engine.write([put(1)], { sync: false });
  await engine.flush();
  expect(tables()).toEqual(after);
  await engine.close();
});

test('a flush succeeds while other writes are in flight', async () => {
  const path = mkdtempSync(join(tmpdir(), 'kindred-leveldb-'));
  folders.push(path);
  const engine = await openLevelDbEngine({ path, integrityCheck: 'quick' });
  let isOver = false;
  const write = async (name: number): Promise<void> => {
    const value = new Uint8Array(100_000);
    for (let count = 0; !isOver; count++)
      await engine.write([{ kind: 'put', key: Uint8Array.of(1, name, count % 8), value }], { sync: false });
  };
  const writing = Promise.all([1, 2, 3, 4].map(write));
  try {
    for (let round = 0; round < 40; round++)
      await Promise.all([engine.flush(), engine.flush(), engine.flush()]);
  } finally {
    isOver = true;
    await writing.catch(() => undefined);
    await engine.close();
  }
});

test('discards everything after a hole that a power failure left in the unsynced log', async () => {
  const path = mkdtempSync(join(tmpdir(), 'kindred-leveldb-'));
  folders.push(path);
  const put = (name: number) =>
    ({ kind: 'put', key: Uint8Array.of(1, name), value: Buffer.alloc(4_000, 7) }) as const;
  const engine = await openLevelDbEngine({ path });
  await engine.write([put(0)], { sync: true });
  for (let name = 1; name < 50; name++) await engine.write([put(name)], { sync: false });
  await engine.close();
  const log = readdirSync(join(path, 'lsm')).find((name) => name.endsWith('.log')) ?? '';
  const file = openSync(join(path, 'lsm', log), 'r+');
  writeSync(file, Buffer.alloc(4_096), 0, 4_096, 8 * 4_096);
  closeSync(file);
  const again = await openLevelDbEngine({ path });
  expect(again.tailDropped).toBe(true);
  expect([0, 6, 49].map((name) => again.get(put(name).key)?.length)).toEqual([4_000, 4_000, undefined]);
  await again.close();
  const whole = await openLevelDbEngine({ path });
  expect(whole.tailDropped).toBe(false);
  await whole.close();
});

test('removes at most two ranges at a time, leaving threads for writes', async () => {
  const path = mkdtempSync(join(tmpdir(), 'kindred-leveldb-'));
  folders.push(path);
  const engine = await openLevelDbEngine({ path, integrityCheck: 'quick' });
  const put = (name: number) => ({ kind: 'put', key: Uint8Array.of(name), value: Uint8Array.of(1) }) as const;
  const names = Array.from({ length: 16 }, (_, name) => name);
  await engine.write([...names.map(put), put(names.length)], { sync: false });
  const { clear } = ClassicLevel.prototype;
  let running = 0;
  let most = 0;
  using _spy = vi.spyOn(ClassicLevel.prototype, 'clear').mockImplementation(async function (
    this: ClassicLevel,
    range,
  ) {
    most = Math.max(most, ++running);
    await clear.call(this, range);
    running--;
  });
  await Promise.all(
    names.map((name) => engine.removeRange?.({ from: Uint8Array.of(name), to: Uint8Array.of(name + 1) })),
  );
  expect(most).toBe(2);
  expect([...names, names.length].filter((name) => engine.get(Uint8Array.of(name)) !== undefined)).toEqual([
    names.length,
  ]);
  await engine.close();
});
