/** Tests what the engine adds to the binding. test/acceptance/engines.test.ts covers the contract of all engines. */

import { randomBytes } from 'node:crypto';
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { setImmediate } from 'node:timers/promises';
import { RocksDatabase } from '@harperfast/rocksdb-js';
import { describe, expect, onTestFinished, test } from 'vitest';
import { all, bytes, collect, put, text } from '../../../../test/acceptance/engine/engine-entries.ts';
import { readStoreFiles, temporaryStore } from '../../../../test/acceptance/engine/store-files.ts';
import { systemEnv } from '../../../env/system-env.ts';
import type { EngineOperation, EngineOptions, StorageEngine } from '../../engine.ts';
import { openRocksEngine } from './rocksdb.ts';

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
