import { copyFileSync, mkdirSync, readdirSync } from 'node:fs';
import { appendFile, mkdtemp, readdir, readFile, rm, stat } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import fc from 'fast-check';
import { afterEach, beforeEach, describe, expect, onTestFinished, test, vi } from 'vitest';
import { SeededRandom } from '../../../test/support/fakes/seeded-random.ts';
import type { Timer } from '../../env/env.ts';
import type { EngineOperation, KeyRange, StorageEngine } from '../engine.ts';
import { openMemoryEngine } from '../engines/memory.ts';
import { FrontLog } from '../engines/rocksdb/front-log.ts';
import { openRocksEngine } from '../engines/rocksdb/rocksdb.ts';
import { type LargeValueOptions, withLargeValues } from './large-value-engine.ts';
import { ValueFiles } from './value-files.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const put = (key: string, value: Uint8Array): EngineOperation => ({ kind: 'put', key: bytes(key), value });
const all = { from: Uint8Array.of(0), to: Uint8Array.of(0xff) };

let path = '';
let engine: StorageEngine = openMemoryEngine();

beforeEach(async () => {
  path = await mkdtemp(join(tmpdir(), 'kindred-large-'));
});
afterEach(async () => {
  await engine.close();
  await rm(path, { recursive: true, force: true });
});

async function open(options: Partial<LargeValueOptions> = {}): Promise<void> {
  engine = await openRocksEngine({ path }, { valueBytesMin: 1_000, fileBytesMax: 20_000, ...options });
}

async function sizesOfFiles(): Promise<readonly number[]> {
  const names = await readdir(join(path, 'rocksdb/values'));
  return Promise.all(names.map(async (name) => (await stat(join(path, 'rocksdb/values', name))).size));
}

const sum = (numbers: readonly number[]): number => numbers.reduce((total, number) => total + number, 0);

describe('with RocksDB', () => {
  test('stores only large values in value files', async () => {
    await open();
    await engine.write([put('small', Buffer.alloc(999, 1)), put('large', Buffer.alloc(1_000, 2))], {
      sync: true,
    });
    expect(await sizesOfFiles()).toEqual([1_000 + 10 + 'large'.length]);
    await engine.close();
    await open();
    expect(Buffer.from(engine.get(bytes('small')) ?? [])).toEqual(Buffer.alloc(999, 1));
    expect(engine.get(bytes('large'))).toEqual(new Uint8Array(1_000).fill(2));
  });

  test('a purge removes deleted values from files that are mostly live or still being written', async () => {
    await open();
    const keys = Array.from({ length: 30 }, (_, index) =>
      index % 10 === 9 ? `gone${index}` : `kept${index}`,
    );
    for (const key of keys) await engine.write([put(key, Buffer.alloc(1_000, key))], { sync: false });
    await engine.removeRange?.({ from: bytes('gone'), to: bytes('gonf') });
    const purged = engine.purgeValues?.((key) => key[0] === bytes('g')[0], new AbortController().signal);
    await Promise.all([
      purged,
      engine.write([put('kept30', Buffer.alloc(1_000, 'kept30'))], { sync: false }),
    ]);
    await engine.close();
    for (const name of await readdir(join(path, 'rocksdb/values')))
      expect(await readFile(join(path, 'rocksdb/values', name), 'latin1')).not.toContain('gone');
    await open();
    for (const key of [...keys.filter((each) => each.startsWith('kept')), 'kept30'])
      expect(Buffer.from(engine.get(bytes(key)) ?? [])).toEqual(Buffer.alloc(1_000, key));
  });

  test('a value on a bad sector reads as corrupt, and other read errors are reported', async () => {
    await open();
    await engine.write([put('large', Buffer.alloc(1_000, 2))], { sync: true });
    let code = 'EIO';
    const read = vi.spyOn(ValueFiles.prototype, 'read').mockImplementation(() => {
      throw Object.assign(new Error(code), { code, syscall: 'read' });
    });
    onTestFinished(() => read.mockRestore());
    expect(engine.get(bytes('large'))).toHaveLength(0);
    const lengths: number[] = [];
    for await (const [, value] of engine.entries(all)) lengths.push(value.length);
    expect(lengths).toEqual([0]);
    code = 'EMFILE';
    expect(() => engine.get(bytes('large'))).toThrow('EMFILE');
  });

  test('frequently overwritten values use about twice their size', { tags: 'gate' }, async () => {
    await open();
    const keys = Array.from({ length: 50 }, (_, index) => `key-${index}`);
    for (let round = 1; round <= 12; round++)
      for (const key of keys) await engine.write([put(key, Buffer.alloc(2_000, round))], { sync: false });
    // Garbage collection runs in the background, and lags behind the writes on a slow disk.
    await expect.poll(async () => sum(await sizesOfFiles())).toBeLessThan(3 * keys.length * 2_000);
    await engine.close();
    await open();
    for (const key of keys)
      expect(Buffer.alloc(2_000, 12).equals(engine.get(bytes(key)) as Uint8Array)).toBe(true);
  });

  test('does not move files whose values are all live, however small the values are', {
    tags: 'gate',
  }, async () => {
    await open({ valueBytesMin: 0, fileBytesMax: 1_000 });
    for (let index = 0; index < 300; index++)
      await engine.write([put(`key-${index}`, bytes('tiny'))], { sync: false });
    await engine.close();
    const files = await readdir(join(path, 'rocksdb/values'));
    expect(files.toSorted()).toEqual(files.map((_, index) => `${String(index + 1).padStart(6, '0')}.values`));
  });

  test('moving a value does not undo a concurrent overwrite', { tags: 'gate' }, async () => {
    await open({ fileBytesMax: 12_000 });
    const random = new SeededRandom(1);
    const last = new Map<string, number>();
    for (let number = 0; number < 500; number++) {
      // Some keys are written often, and others are left in old files.
      const key = `key-${random.below(random.pick([3, 12]))}`;
      last.set(key, number);
      const value = Buffer.alloc(1_000, number);
      value.writeUInt32BE(number);
      await engine.write([put(key, value)], { sync: false });
      for (const [name, expected] of last)
        expect(Buffer.from(engine.get(bytes(name)) ?? []).readUInt32BE(0)).toBe(expected);
    }
  });

  test('reclaims the space of deleted values without further writes', async () => {
    let timePasses = (): void => {};
    const every = (_ms: number, task: () => void): Timer => {
      timePasses = task;
      return { cancel() {} };
    };
    await open({ timers: { every } });
    const keys = Array.from({ length: 50 }, (_, index) => `key-${index}`);
    for (const key of keys) await engine.write([put(key, Buffer.alloc(2_000))], { sync: false });
    await engine.removeRange?.(all);
    timePasses();
    // The last file may still be open for writing.
    await expect.poll(sizesOfFiles).toHaveLength(1);
  });

  test('reclaims only the partially written data after a crash', async () => {
    await open();
    await engine.write([put('kept', Buffer.alloc(5_000, 1))], { sync: true });
    await engine.close();
    const [torn = ''] = await readdir(join(path, 'rocksdb/values'));
    await appendFile(join(path, 'rocksdb/values', torn), Buffer.alloc(12_345, 7));
    await open();
    for (let index = 0; index < 30; index++)
      await engine.write([put('other', Buffer.alloc(5_000, index))], { sync: true });
    await engine.close();
    expect(await readdir(join(path, 'rocksdb/values'))).not.toContain(torn);
    await open();
    expect(engine.get(bytes('kept'))).toEqual(new Uint8Array(5_000).fill(1));
  });

  test('a value whose file is missing reads as corrupt, not absent', async () => {
    await open();
    await engine.write([put('lost', Buffer.alloc(5_000, 1))], { sync: true });
    await engine.close();
    for (const name of await readdir(join(path, 'rocksdb/values')))
      await rm(join(path, 'rocksdb/values', name));
    await open();
    expect(engine.get(bytes('lost'))).toEqual(new Uint8Array(0));
  });

  test('an iterator sees its snapshot even if the values are overwritten and due for collection', {
    tags: 'gate',
  }, async () => {
    await open();
    const keys = Array.from({ length: 20 }, (_, index) => `key-${index + 10}`);
    await engine.write(
      keys.map((key) => put(key, Buffer.alloc(3_000, 1))),
      { sync: true },
    );
    const seen: string[] = [];
    for await (const [key, value] of engine.entries(all)) {
      expect(Buffer.alloc(3_000, 1).equals(value)).toBe(true);
      seen.push(new TextDecoder().decode(key));
      for (const other of keys) await engine.write([put(other, Buffer.alloc(3_000, 2))], { sync: false });
    }
    expect(seen).toEqual(keys);
  });

  test('closing does not wait for an abandoned iterator that blocks the removal of a file', async () => {
    await open();
    await engine.write([put('a', Buffer.alloc(1_000)), put('b', Buffer.alloc(1_000))], { sync: false });
    const iterator = engine.entries(all)[Symbol.asyncIterator]();
    await iterator.next();
    await engine.removeRange?.(all);
    using batch = vi.spyOn(FrontLog.prototype, 'write');
    const purged = engine.purgeValues?.(() => true, new AbortController().signal);
    // The purge has no values to move, so its only write is the flush just before it waits for the iterator.
    await expect.poll(() => batch).toHaveBeenCalled();
    await Promise.all([engine.close(), purged]);
    await expect(iterator.next()).rejects.toMatchObject({ code: 'closed' });
  });
});

const small = { valueBytesMin: 100, fileBytesMax: 500 };

/** An in-memory LSM that simulates a power failure by keeping an arbitrary prefix of its unsynced writes. */
class ForgetfulLsm implements StorageEngine {
  readonly kind = 'lsm';
  readonly tailDropped = false;
  readonly #engine = openMemoryEngine();
  /** The writes since the last sync. */
  readonly #unsynced: (readonly EngineOperation[])[] = [];
  readonly #synced: (readonly EngineOperation[])[] = [];

  get(key: Uint8Array): Uint8Array | undefined {
    return this.#engine.get(key);
  }

  entries(range: KeyRange): ReturnType<StorageEngine['entries']> {
    return this.#engine.entries(range);
  }

  async *blocks(): AsyncIterable<never> {}

  async removeRange(): Promise<void> {}

  async write(operations: readonly EngineOperation[], { sync }: { readonly sync: boolean }): Promise<void> {
    await this.#engine.write(operations, { sync });
    this.#unsynced.push(operations);
    if (sync) await this.flush();
  }

  async flush(): Promise<void> {
    this.#synced.push(...this.#unsynced.splice(0));
  }

  async sizeBytes(): Promise<number> {
    return 0;
  }

  async close(): Promise<void> {}

  async afterPowerLoss(share: number): Promise<ForgetfulLsm> {
    const next = new ForgetfulLsm();
    const kept = Math.floor(share * (this.#unsynced.length + 1));
    for (const operations of [...this.#synced, ...this.#unsynced.slice(0, kept)])
      await next.write(operations, { sync: true });
    return next;
  }
}

/** Copies a directory while files may be removed from it. */
function copyOf(folder: string): string {
  const copy = `${folder}-`;
  mkdirSync(copy);
  for (const name of readdirSync(folder)) {
    try {
      copyFileSync(join(folder, name), join(copy, name));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
  }
  return copy;
}

test('every pointer that survives a power failure leads to its value', { tags: 'gate' }, async () => {
  const write = fc.record({
    key: fc.integer({ min: 0, max: 5 }),
    length: fc.integer({ min: 0, max: 400 }),
    sync: fc.boolean(),
  });
  const life = fc.record({
    writes: fc.array(write, { maxLength: 40 }),
    kept: fc.double({ min: 0, max: 0.99, noNaN: true }),
  });
  await fc.assert(
    fc.asyncProperty(fc.array(life, { minLength: 1, maxLength: 4 }), async (lives) => {
      let folder = await mkdtemp(join(path, 'power-'));
      let lsm = new ForgetfulLsm();
      let number = 0;
      for (const { writes, kept } of lives) {
        const subject = await withLargeValues(lsm, { folder, ...small });
        for (const { key, length, sync } of writes) {
          // A value's length shows whether it is complete.
          const value = Buffer.alloc(length + 4, number++);
          value.writeUInt32BE(length);
          await subject.write([put(`key-${key}`, value)], { sync });
        }
        // Garbage collection may be at any stage.
        const [left, files] = [lsm.afterPowerLoss(kept), copyOf(folder)];
        await subject.close();
        lsm = await left;
        folder = files;
        const next = await withLargeValues(lsm, { folder, ...small });
        for await (const [, value] of next.entries(all))
          expect(value.length).toBe(Buffer.from(value).readUInt32BE(0) + 4);
        await next.close();
      }
    }),
    { numRuns: 100 },
  );
});
