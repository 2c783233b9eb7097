import { randomBytes } from 'node:crypto';
import { appendFileSync, mkdirSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { beforeEach, describe, expect, test } from 'vitest';
import { readStoreFiles, temporaryStore } from '../../../../test/acceptance/engine/store-files.ts';
import { SeededRandom } from '../../../../test/support/fakes/seeded-random.ts';
import { type Level, tableBytes, withLevelDb } from '../../../../test/support/leveldb-directory.ts';
import { openEngine } from '../../engines/open-engine.ts';

const everything = { from: Uint8Array.of(0), to: Buffer.from('z') };
const text = (value: Uint8Array | undefined) => value && Buffer.from(value).toString('latin1');
const firstLog = '000003.log';

let path: string;
beforeEach(() => {
  path = temporaryStore();
});

const fileNamed = (name: string): string => join(path, 'lsm', name);

async function read(): Promise<{ entries: Map<unknown, unknown>; tailDropped: boolean }> {
  const source = await openEngine({ kind: 'lsm', path });
  try {
    const entries = new Map<unknown, unknown>();
    for await (const [key, value] of source.entries(everything)) entries.set(text(key), text(value));
    return { entries, tailDropped: source.tailDropped };
  } finally {
    await source.close();
  }
}

function store(...values: readonly string[]): Promise<void> {
  return withLevelDb(path, async (level) => {
    for (const [at, value] of values.entries()) await level.put(Buffer.from(`k${at}`), Buffer.from(value));
  });
}

test('reads the newest version of every key from logs and tables, in order, and changes no file', async () => {
  const random = new SeededRandom(1);
  const model = new Map<string, string>();
  const write = async (level: Level): Promise<void> => {
    for (let count = 0; count < 3_000; count++) {
      const [key, value] = [`k${random.below(1_500)}`, `${count} `.repeat(random.below(60))];
      const isDelete = random.below(4) === 0;
      await (isDelete ? level.del(Buffer.from(key)) : level.put(Buffer.from(key), Buffer.from(value)));
      if (isDelete) model.delete(key);
      else model.set(key, value);
    }
  };
  for (let run = 0; run < 3; run++) await withLevelDb(path, write, 64 * 1024);
  const before = readStoreFiles(join(path, 'lsm'));
  expect([...before.keys()].filter((name) => name.endsWith('.ldb')).length).toBeGreaterThan(0);
  expect([...(await read()).entries]).toEqual([...model].sort(([a], [b]) => (a < b ? -1 : 1)));
  expect(readStoreFiles(join(path, 'lsm'))).toEqual(before);
});

test('rejects writes', async () => {
  await store('value');
  const source = await openEngine({ kind: 'lsm', path });
  await expect(source.write([], { sync: true })).rejects.toThrow('read-only');
  await source.close();
});

describe('google/leveldb#320', () => {
  const [first, filler, last] = [Buffer.from('a'), Buffer.from('b'), Buffer.from('d')];
  /** The key is long enough that its newest version fills a table, even if that version is a deletion. */
  const key = Buffer.concat([Buffer.from('c'), randomBytes(100_000)]);

  /** Leaves the key's new version in a lower level than its old one. Manual compactions make that independent of timing. */
  async function misorder(level: Level, value: string | undefined): Promise<void> {
    // The iterator's snapshot makes the compaction keep both versions.
    await using _iterator = level.iterator();
    // The first two flushes go to level 2, and the third to level 1. Each half of the split then overlaps a different table.
    for (const flushed of [first, last, first]) {
      await level.put(flushed, flushed);
      await level.compactRange(everything.to, everything.to);
    }
    const batch = level
      .batch()
      .put(first, first)
      .put(filler, randomBytes(tableBytes - 50_000));
    batch.put(key, Buffer.from('old')).put(last, last);
    await (value === undefined ? batch.del(key) : batch.put(key, Buffer.from(value))).write();
    await level.compactRange(filler, filler);
    await level.compactRange(first, first);
    expect(text(level.getSync(key))).toBe('old');
  }

  test.each([
    ['an overwritten', 'new'],
    ['a deleted', undefined],
  ])('does not return %s value that LevelDB returns', { tags: 'gate' }, async (_, value) => {
    await withLevelDb(path, (level) => misorder(level, value));
    expect((await read()).entries.get(text(key))).toBe(value);
  });
});

test.each([
  ['before it created a log', {}],
  ['after it created a log', { [firstLog]: '' }],
  ['and the first manifest was lost', { 'MANIFEST-000001': '' }],
])('finds nothing in a store whose first start was interrupted %s', async (_, files) => {
  // A directory with the second manifest's name stops LevelDB before it replaces the first one.
  mkdirSync(fileNamed('MANIFEST-000002'), { recursive: true });
  await expect(store()).rejects.toThrow();
  for (const name of ['MANIFEST-000002', firstLog]) rmSync(fileNamed(name), { recursive: true });
  expect(readFileSync(fileNamed('CURRENT'), 'utf8')).toBe('MANIFEST-000001\n');
  for (const [name, contents] of Object.entries(files)) writeFileSync(fileNamed(name), contents);
  expect(await read()).toEqual({ entries: new Map(), tailDropped: false });
});

test('does not mistake a store that has data for an interrupted first start', async () => {
  await store('value');
  writeFileSync(fileNamed('CURRENT'), 'MANIFEST-000001\n');
  await expect(read()).rejects.toMatchObject({ code: 'damaged' });
  rmSync(fileNamed('CURRENT'));
  await expect(read()).rejects.toMatchObject({ code: 'damaged' });
});

test.each(['.log', '.ldb'])('reports a missing %s file', async (suffix) => {
  await store('in a table');
  await store('in the log');
  rmSync(fileNamed(`${readdirSync(fileNamed('')).find((name) => name.endsWith(suffix))}`));
  await expect(read()).rejects.toThrow(/corrupt: (log|table) .* missing/);
});

test('ignores a manifest edit whose header reached the disk without its contents', async () => {
  await store('value');
  const header = Uint8Array.of(1, 2, 3, 4, 50, 0, 1);
  appendFileSync(fileNamed('MANIFEST-000002'), Buffer.concat([header, Buffer.alloc(50)]));
  expect(await read()).toEqual({ entries: new Map([['k0', 'value']]), tailDropped: true });
});

test('ignores everything after a hole that a power failure left in the log', async () => {
  await store(...Array.from({ length: 50 }, () => 'x'.repeat(4_000)));
  writeFileSync(fileNamed(firstLog), readFileSync(fileNamed(firstLog)).fill(0, 8 * 4_096, 9 * 4_096));
  const { entries, tailDropped } = await read();
  expect([entries.size, tailDropped]).toEqual([8, true]);
});

test('does not mistake a corrupt log entry for a hole because a later value contains zeros', async () => {
  await store('first', '\0'.repeat(10_000));
  const log = readFileSync(fileNamed(firstLog));
  log.write('F', log.indexOf('first'));
  writeFileSync(fileNamed(firstLog), log);
  await expect(read()).rejects.toMatchObject({ code: 'damaged' });
});
