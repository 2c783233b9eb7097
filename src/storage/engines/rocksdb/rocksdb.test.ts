/** Tests what the engine adds to the binding. test/acceptance/engines.test.ts covers the contract of all engines. */

import { spawnSync } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { readdirSync, readFileSync } from 'node:fs';
import { open as openFile } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { RocksDatabase } from '@harperfast/rocksdb-js';
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { all, bytes, collect, put, text } from '../../../../test/acceptance/engine/engine-entries.ts';
import {
  frontLogRecorded,
  readStoreFiles,
  temporaryStore,
} from '../../../../test/acceptance/engine/store-files.ts';
import { systemEnv } from '../../../env/system-env.ts';
import type { EngineOperation, EngineOptions, StorageEngine } from '../../engine.ts';
import { openRocksEngine } from './rocksdb.ts';
import { syncRecordName } from './sync-record.ts';

type Files = Map<string, Buffer>;

async function open(path: string, options: Partial<EngineOptions> = {}): Promise<StorageEngine> {
  const engine = await openRocksEngine({ path, ...options });
  onTestFinished(() => engine.close());
  return engine;
}

function batch(count: number, valueBytes = 20): EngineOperation[] {
  const noise = randomBytes(count * valueBytes);
  return Array.from({ length: count }, (_, at) => ({
    kind: 'put',
    key: bytes(`key-${100_000 + at}`),
    value: noise.subarray(at * valueBytes, (at + 1) * valueBytes),
  }));
}

async function closedStore(operations: readonly EngineOperation[]): Promise<string> {
  const path = temporaryStore();
  const engine = await open(path);
  await engine.write(operations, { sync: true });
  await engine.close();
  return path;
}

/** Returns the files that a killed process leaves. The key `logged` is only in RocksDB's log, because so few writes don't start the front log. */
async function killedStore(): Promise<Files> {
  const path = await closedStore(batch(100));
  const engine = await open(path);
  for (let count = 1; count <= 7; count++) await engine.write([put('logged', `${count}`)], { sync: true });
  return new Map(readStoreFiles(path));
}

function namesOf(files: Files, part: string): string[] {
  return [...files.keys()].filter((name) => name.startsWith('rocksdb') && name.includes(part));
}

function remove(files: Files, part: string): void {
  for (const name of namesOf(files, part)) files.delete(name);
}

/** `position` is a fraction of the file's length. */
function flip(files: Files, part: string, position: number): void {
  const contents = files.get(namesOf(files, part).at(-1) as string) as Buffer;
  const offset = Math.floor(position * (contents.length - 1));
  contents.writeUInt8(contents.readUInt8(offset) ^ 1, offset);
}

describe('RocksDB', { tags: 'slow' }, () => {
  test('a get does not see a synced write that is committed but not acknowledged', async () => {
    const path = await closedStore([put('key', 'old')]);
    const engine = await open(path);
    const raw = RocksDatabase.open(join(path, 'rocksdb'), { encoding: 'binary', keyEncoding: 'binary' });
    onTestFinished(() => raw.close());
    const written = engine.write([put('key', 'new')], { sync: true });
    // This loop blocks the event loop, so the engine can't learn of the fsync.
    while (text(raw.getSync('key')) !== 'new') await undefined;
    expect(text(engine.get(bytes('key')))).toBe('old');
    await written;
    expect(text(engine.get(bytes('key')))).toBe('new');
  });

  test('gets see exactly the acknowledged state, whichever batches and removals came before', async () => {
    const path = temporaryStore();
    const engine = await open(path);
    const raw = RocksDatabase.open(join(path, 'rocksdb'), { encoding: 'binary', keyEncoding: 'binary' });
    onTestFinished(() => raw.close());
    const keys = [...'abcdefg'];
    const model = new Map<string, string | undefined>();
    const check = () =>
      expect(keys.map((key) => text(engine.get(bytes(key))))).toEqual(
        keys.map((key) => model.get(key) ?? '(absent)'),
      );
    for (let step = 0; step < 400; step++) {
      const [written, deleted] = [keys[step % 7] as string, keys[(3 * step) % 5] as string];
      const value = step % 13 === 0 ? '' : `${step}`.repeat(step);
      const filler = step % 37 === 0 ? batch(40, 1_000) : [];
      const sync = step % 4 !== 0;
      const done = engine.write(
        [{ kind: 'delete', key: bytes(deleted) }, put(written, value), put('step', `${step}`), ...filler],
        { sync },
      );
      while (text(raw.getSync('step')) !== `${step}`) await undefined;
      if (sync) check();
      await done;
      model.set(deleted, undefined).set(written, value);
      if (step % 53 === 52) {
        await engine.removeRange?.(all);
        model.clear();
      }
      check();
    }
  });

  test('a key that is already removed does not reappear during a later flush', async () => {
    const engine = await open(await closedStore(batch(20_000)));
    const first = bytes('key-100000');
    await engine.flush();
    const removal = engine.removeRange?.(all);
    while (engine.get(first) !== undefined) await setImmediate();
    const flushed = engine.flush();
    for (let turn = 0; turn < 20; turn++) expect(await engine.get(first)).toBeUndefined();
    await Promise.all([removal, flushed]);
  });

  test('an iterator excludes a write that starts right after it', async () => {
    const engine = await open(temporaryStore());
    const [entries] = await Promise.all([
      collect(engine.entries(all)),
      engine.write(batch(1), { sync: false }),
    ]);
    expect(entries).toEqual([]);
  });

  test.each<[string, (files: Files) => void]>([
    ['a missing log', (files) => remove(files, '.log')],
    ['a missing table', (files) => remove(files, '.sst')],
    ['a missing CURRENT file', (files) => remove(files, 'CURRENT')],
    ['a flipped bit in the middle of the log', (files) => flip(files, '.log', 0.5)],
    ['a flipped bit at the end of the log', (files) => flip(files, '.log', 1)],
    ['a flipped bit in the middle of the manifest', (files) => flip(files, 'MANIFEST', 0.5)],
    ['a flipped bit in a table of a small store', (files) => flip(files, '.sst', 0.1)],
  ])('refuses to open with %s', async (_, damage) => {
    const files = await killedStore();
    damage(files);
    await expect(open(temporaryStore(files))).rejects.toMatchObject({ code: 'damaged' });
  });

  test('refuses to open if the manifest has lost a completed flush', async () => {
    const files = new Map(readStoreFiles(await closedStore(batch(100))));
    for (const name of namesOf(files, 'MANIFEST'))
      files.set(name, (files.get(name) as Buffer).subarray(0, -40));
    await expect(open(temporaryStore(files))).rejects.toMatchObject({ code: 'damaged' });
  });

  test('reports a torn log, and needs no options file', async () => {
    const files = await killedStore();
    flip(files, '.log', 1);
    remove(files, '.synced');
    remove(files, 'OPTIONS');
    const engine = await open(temporaryStore(files));
    expect([engine.tailDropped, text(engine.get(bytes('logged')))]).toEqual([true, '6']);
  });

  test.for([true, false])(
    'without the sync record, a hole is corrupt only if it was synced: %s',
    async (sync) => {
      const path = temporaryStore();
      const engine = await open(path);
      await engine.write(batch(1), { sync: true });
      for (let count = 0; count < 5; count++) await engine.write(batch(30, 100), { sync });
      const files = new Map(readStoreFiles(path));
      remove(files, '.synced');
      files.get(namesOf(files, '.log').at(-1) as string)?.fill(0, 4_096, 8_192);
      const outcome = await open(temporaryStore(files)).catch((error) => error);
      expect(outcome).toMatchObject(sync ? { code: 'damaged' } : { tailDropped: true });
      expect(await collect(engine.entries(all))).toHaveLength(30);
    },
  );

  test.for([7, 20])(
    'after %i writes and a power failure, the loss of the last one is noticed',
    async (count) => {
      const path = temporaryStore();
      const record = join('rocksdb', syncRecordName);
      let durable = Buffer.alloc(0);
      await using folder = await openFile(path);
      // The engine syncs no other file in this way, except for the front log on other systems than Linux.
      const datasync = vi.spyOn(Object.getPrototypeOf(folder), 'datasync').mockImplementation(async () => {
        durable = readFileSync(join(path, record));
      });
      onTestFinished(() => datasync.mockRestore());
      const engine = await open(path);
      for (let at = 1; at <= count; at++) await engine.write([put('logged', `write-${at}.`)], { sync: true });
      await frontLogRecorded(path);
      await expect
        .poll(() => durable.equals(readFileSync(join(path, record))), { timeout: 10_000 })
        .toBe(true);
      const files = new Map(readStoreFiles(path)).set(record, durable);
      for (const contents of files.values()) {
        const at = contents.indexOf(`write-${count}.`);
        if (at >= 0) contents.fill(0, at);
      }
      await expect(open(temporaryStore(files))).rejects.toMatchObject({ code: 'damaged' });
    },
  );

  test('a recorded write waits for its sync record, even if the front log is attached', (context) => {
    if (spawnSync('strace', ['-o', '/dev/null', 'true']).status !== 0)
      context.skip('strace is not installed or not permitted here');
    const program = `
      const { openRocksEngine } = await import('${new URL('rocksdb.ts', import.meta.url)}');
      const engine = await openRocksEngine({ path: process.argv[1] });
      const write = (options) => engine.write([{ kind: 'put', key: Buffer.from('k'), value: Buffer.from('v') }], options);
      for (let count = 0; count < 20; count++) await write({ sync: true });
      await write({ sync: true, isRecorded: true });
      process.kill(process.pid, 'SIGKILL');`;
    const node = [process.execPath, '--input-type=module', '-e', program, temporaryStore()];
    const { stderr } = spawnSync('strace', ['-f', '-y', '-e', 'trace=fsync,fdatasync', ...node]);
    const synced = [...`${stderr}`.matchAll(/sync\(\d+<.*\.(log|synced)>/g)].map(([, kind]) => kind);
    expect(synced.slice(synced.lastIndexOf('log'), synced.lastIndexOf('log') + 2)).toEqual(['log', 'synced']);
  });

  test('a large store serves before the scrubber finds a corrupt block and stops it', async () => {
    const files = new Map(readStoreFiles(await closedStore(batch(12_000, 1_900))));
    flip(files, '.sst', 0.85);
    const engine = await open(temporaryStore(files), { timers: systemEnv().timers });
    expect(engine.get(bytes('key-100000'))).toBeDefined();
    expect(engine.indexBytes?.()).toBeGreaterThan(12_000);
    expect(await engine.failed).toMatchObject({ code: 'damaged' });
    await expect(engine.write(batch(1), { sync: true })).rejects.toMatchObject({ code: 'damaged' });
  });

  test('long keys with midsize values add little to the indexes', async () => {
    const prefix = bytes('folder/'.repeat(17));
    const records = batch(2_000, 1_900).map((each) => ({ ...each, key: Buffer.concat([prefix, each.key]) }));
    const engine = await open(await closedStore(records));
    expect(await collect(engine.entries(all))).toHaveLength(records.length);
    expect(engine.indexBytes?.()).toBeLessThan(20 * records.length);
  });

  test('with the quick check, only the reads of a zeroed block fail', async () => {
    const files = new Map(readStoreFiles(await closedStore(batch(2_000))));
    for (const name of namesOf(files, '.sst')) files.get(name)?.fill(0, 0, 8_192);
    const engine = await open(temporaryStore(files), { integrityCheck: 'quick' });
    await engine.prefetch?.(bytes('key-100000'));
    expect(() => engine.get(bytes('key-100000'))).toThrow(expect.objectContaining({ code: 'damaged' }));
    await expect(collect(engine.entries(all))).rejects.toMatchObject({ code: 'damaged' });
    expect(engine.get(bytes('key-101999'))).toBeDefined();
  });

  test('a prefetch brings each key into memory', async () => {
    const engine = await open(await closedStore(batch(2_000)));
    const keys = Array.from({ length: 40 }, (_, at) => bytes(`key-${100_000 + 50 * at}`));
    const reads = keys.map((key) => engine.prefetch?.(key));
    expect(reads.at(-1)).toBeInstanceOf(Promise);
    await Promise.all(reads);
    for (const key of keys) expect(engine.prefetch?.(key)).toBeUndefined();
  });

  test('reclaims the space of a removed range', async () => {
    const engine = await open(await closedStore(batch(2_000, 1_000)));
    const before = await engine.sizeBytes();
    await engine.removeRange?.(all);
    await engine.reclaim?.(all);
    await expect.poll(() => engine.sizeBytes()).toBeLessThan(before / 10);
  });

  test('reclaims the space of synced deletes', async () => {
    const records = batch(2_000, 1_000);
    const engine = await open(await closedStore(records));
    const before = await engine.sizeBytes();
    await engine.write(
      records.map(({ key }) => ({ kind: 'delete', key })),
      { sync: true },
    );
    await engine.reclaim?.(all);
    await expect.poll(() => engine.sizeBytes()).toBeLessThan(before / 10);
  });

  test('reclaims the tables that the scrubber is reading', async () => {
    const { timers } = systemEnv();
    const slice = Promise.withResolvers<void>();
    // Each timer fires only ten times, so the scrubber stays in the middle of a table.
    const every = (intervalMs: number, task: () => void) => {
      let left = 10;
      return timers.every(intervalMs, () => (left-- > 0 ? task() : slice.resolve()));
    };
    const engine = await open(await closedStore(batch(70_000)), { timers: { ...timers, every } });
    const before = await engine.sizeBytes();
    await slice.promise;
    await engine.removeRange?.(all);
    await engine.reclaim?.(all);
    await expect.poll(() => engine.sizeBytes()).toBeLessThan(before / 10);
  });

  test.each([2_047, 2_048])('a value of %i bytes creates no blob file', async (valueBytes) => {
    const path = await closedStore(batch(1, valueBytes));
    expect(readdirSync(join(path, 'rocksdb')).filter((name) => name.endsWith('.blob'))).toEqual([]);
  });
});
