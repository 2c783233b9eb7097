/** Tests the front log with real files and RocksDB. test/model/front-log covers crashes at every step. */

import { once } from 'node:events';
import { constants, readdirSync, readFileSync, readlinkSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import type { Worker } from 'node:worker_threads';
import { describe, expect, onTestFinished, test } from 'vitest';
import { all, bytes, put, remove, text } from '../../../../test/acceptance/engine/engine-entries.ts';
import {
  frontLogRecorded,
  readStoreFiles,
  temporaryStore,
} from '../../../../test/acceptance/engine/store-files.ts';
import type { KeyRange, StorageEngine } from '../../engine.ts';
import { openRocksEngine } from './rocksdb.ts';
import { syncRecordName } from './sync-record.ts';

const logName = join('rocksdb', 'front-log');
const keys: KeyRange = { from: bytes('key'), to: bytes('kez') };
const nameOf = (number: number): string => `key-${String(number).padStart(4, '0')}`;
const named = (count: number): string[] =>
  Array.from({ length: count }, (_, at) => `${nameOf(at)}=value-${at}.`);

async function open(path: string): Promise<StorageEngine> {
  const engine = await openRocksEngine({ path });
  onTestFinished(() => engine.close());
  return engine;
}

/** Returns a store whose last writes are only in the front log. */
async function loggedStore(count = 20): Promise<{ path: string; engine: StorageEngine }> {
  const path = temporaryStore();
  const engine = await open(path);
  await engine.write([put('\0format', 'original')], { sync: true });
  for (let at = 0; at < count; at++) await engine.write([put(nameOf(at), `value-${at}.`)], { sync: true });
  expect(filesWith(path, `value-${count - 1}.`)).toEqual([logName]);
  return { path, engine };
}

function filesWith(path: string, part: string): string[] {
  return [...readStoreFiles(path)].filter(([, contents]) => contents.includes(part)).map(([name]) => name);
}

async function listed(engine: StorageEngine, range: KeyRange): Promise<string[]> {
  return (await Array.fromAsync(engine.entries(range))).map(([key, value]) => `${text(key)}=${text(value)}`);
}

function flipIn(files: ReadonlyMap<string, Buffer>, part: string): void {
  const log = files.get(logName) as Buffer;
  log.writeUInt8(0, log.indexOf(part));
}

describe('the front log', { tags: 'gate' }, () => {
  test.each([20, 700])('a start after a kill has all %i writes, and the original format', async (count) => {
    const { path } = await loggedStore(count);
    const engine = await open(temporaryStore(readStoreFiles(path)));
    expect(await listed(engine, all)).toEqual(['\0format=original', ...named(count)]);
    expect(engine.tailDropped).toBe(false);
  });

  test('gets, scans and removals see the logged writes, and never the fence', async () => {
    const { engine } = await loggedStore();
    await engine.write([remove(nameOf(19))], { sync: true });
    const read = (key: string): string => text(engine.get(bytes(key)));
    expect([nameOf(18), nameOf(19), '\0format'].map(read)).toEqual(['value-18.', '(absent)', 'original']);
    expect(await listed(engine, keys)).toEqual(named(19));
    await engine.write([put(nameOf(30), 'removed')], { sync: true });
    await engine.removeRange?.({ from: bytes(nameOf(10)), to: keys.to });
    expect(read(nameOf(30))).toBe('(absent)');
    expect(await listed(engine, all)).toEqual(['\0format=original', ...named(10)]);
  });

  test('a scan excludes a write that starts right after it, which still goes to the log', async () => {
    const { path, engine } = await loggedStore();
    const [found] = await Promise.all([
      listed(engine, keys),
      engine.write([put(nameOf(99), 'later')], { sync: true }),
    ]);
    expect(found).toEqual(named(20));
    expect(filesWith(path, 'later')).toEqual([logName]);
  });

  test('a replay does not undo a later unsynced write', async () => {
    const { path, engine } = await loggedStore();
    await engine.write([put(nameOf(19), 'later')], { sync: false });
    const restarted = await open(temporaryStore(readStoreFiles(path)));
    expect(text(restarted.get(bytes(nameOf(19))))).toBe('later');
  });

  test('batches that keep interrupting the log rarely attach it', async () => {
    const path = temporaryStore();
    const engine = await open(path);
    for (let at = 1; at <= 100; at++) await engine.write([put('key', 'mixed')], { sync: at % 10 !== 0 });
    const pages = readFileSync(join(path, logName), 'latin1').split('mixed').length - 1;
    expect(pages).toBeLessThanOrEqual(2);
  });

  test('rejects damage in any entry and a missing file', async () => {
    const { path } = await loggedStore();
    await frontLogRecorded(path);
    const [middle, missing, last] = [
      readStoreFiles(path),
      new Map(readStoreFiles(path)),
      readStoreFiles(path),
    ];
    flipIn(middle, 'value-18.');
    missing.delete(logName);
    flipIn(last, 'value-19.');
    for (const damaged of [middle, missing, last].map((files) => temporaryStore(files)))
      for (let start = 0; start < 2; start++)
        await expect(open(damaged)).rejects.toMatchObject({ code: 'damaged' });
  });

  test('drops a garbled last entry that is not known to have been synced', async () => {
    const files = new Map(readStoreFiles((await loggedStore()).path));
    files.delete(join('rocksdb', syncRecordName));
    flipIn(files, 'value-19.');
    const engine = await open(temporaryStore(files));
    expect([engine.tailDropped, await listed(engine, keys)]).toEqual([true, named(19)]);
  });

  test('rejects two garbled last entries, even after a power failure', async () => {
    const files = new Map(readStoreFiles((await loggedStore()).path));
    files.delete(join('rocksdb', syncRecordName));
    const log = files.get(logName) as Buffer;
    for (const at of [log.indexOf('value-18.'), log.indexOf('value-19.')]) log.fill(0x55, at, at + 9);
    await expect(open(temporaryStore(files))).rejects.toMatchObject({ code: 'damaged' });
  });

  test('rejects the loss of the commit that attached it, even after a power failure', async () => {
    const files = new Map(readStoreFiles((await loggedStore()).path));
    files.delete(join('rocksdb', syncRecordName));
    for (const [name, contents] of files)
      if (/^rocksdb.\d+\.log$/.test(name)) files.set(name, contents.subarray(0, -3));
    const path = temporaryStore(files);
    await expect(open(path)).rejects.toMatchObject({ code: 'damaged' });
    expect(filesWith(path, 'value-19.')).toEqual([logName]);
  });

  test('rejects a file whose unreadable end is longer than any batch', async () => {
    const files = readStoreFiles((await loggedStore(100)).path);
    files.get(logName)?.fill(0);
    await expect(open(temporaryStore(files))).rejects.toMatchObject({ code: 'damaged' });
  });

  test('a flush covers the keys that a running removal has deleted, so their value files can go', async () => {
    const { path, engine } = await loggedStore();
    const later = Array.from({ length: 20_000 }, (_, at) => put(`key-later-${at}`, ''));
    await engine.write(later, { sync: true });
    for (let at = 0; at < 20; at++) await engine.write([put(nameOf(0), `again-${at}.`)], { sync: true });
    expect(filesWith(path, 'again-19.')).toEqual([logName]);
    const removal = engine.removeRange?.(keys);
    // These batches would attach the log again.
    for (let at = 0; at < 10; at++) await engine.write([put('other', '')], { sync: true });
    while (engine.get(bytes(nameOf(0))) !== undefined) await setImmediate();
    await engine.flush();
    const files = readStoreFiles(path);
    await removal;
    expect(text((await open(temporaryStore(files))).get(bytes(nameOf(0))))).toBe('(absent)');
  });

  test('a clean stop removes the file, even if it interrupts a removal', async () => {
    const { path, engine } = await loggedStore();
    const removal = engine.removeRange?.({ from: bytes('x'), to: bytes('y') }).catch((error) => error.code);
    await engine.close();
    expect([undefined, 'closed']).toContain(await removal);
    expect(readStoreFiles(path).has(logName)).toBe(false);
    expect(await listed(await open(path), all)).toEqual(['\0format=original', ...named(20)]);
  });

  test('reclaiming space erases deleted values from the file', async () => {
    const { path, engine } = await loggedStore();
    await engine.write([remove(nameOf(19))], { sync: true });
    await engine.reclaim?.(keys);
    expect(readFileSync(join(path, logName)).includes('value-')).toBe(false);
  });

  test('the storage thread frees the batches that it has stored', async () => {
    const started = once(process, 'worker');
    const { engine } = await loggedStore();
    const [thread] = (await started) as [Worker];
    const bufferBytes = async (): Promise<number> => (await thread.getHeapStatistics()).external_memory;
    const before = await bufferBytes();
    const batch = Array.from({ length: 40 }, (_, at) => put(nameOf(at), 'x'.repeat(1_500)));
    for (let count = 0; count < 150; count++) await engine.write(batch, { sync: true });
    expect((await bufferBytes()) - before).toBeLessThan(2 * 2 ** 20);
  });

  test('the file is open with O_DSYNC', { skip: process.platform !== 'linux' }, async () => {
    const { path } = await loggedStore();
    const links = readdirSync('/proc/self/fd');
    const descriptor = links.find((name) => targetOf(name) === join(path, logName));
    const flags = /flags:\s*(\d+)/.exec(readFileSync(`/proc/self/fdinfo/${descriptor}`, 'utf8'))?.[1];
    expect(Number.parseInt(flags as string, 8) & constants.O_DSYNC).toBe(constants.O_DSYNC);
  });
});

function targetOf(descriptor: string): string | undefined {
  try {
    return readlinkSync(`/proc/self/fd/${descriptor}`);
  } catch (error) {
    // The descriptor that listed the folder has been closed.
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return undefined;
    throw error;
  }
}
