/**
 * Interrupts and sabotages migrations of real directories.
 *
 * @module-tag slow
 */

import {
  cpSync,
  existsSync,
  mkdtempSync,
  promises,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { join, relative } from 'node:path';
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { checkoutOfRelease, levelDbReleases, releaseCommits } from '../../../tools/releases.ts';
import type { OpenEngine } from '../engine.ts';
import { openLevelDbEngine } from '../engines/leveldb/leveldb.ts';
import { openEngine } from '../engines/open-engine.ts';
import { usesRocksDb } from './library-switch.ts';
import { type MigrationOptions, type MigrationOutcome, migrateToRocksDb } from './migration.ts';

const stored = Object.fromEntries(
  [0, 1, 18, 2_047, 2_048, 4_096, 300_000, 100].map((bytes, at) => [`key-${at}`, `${at}`.repeat(bytes)]),
);
let folder: string;
let path: string;

beforeEach(async () => {
  folder = mkdtempSync(join(tmpdir(), 'kindred-migration-'));
  path = join(folder, 'data');
  const engine = await openLevelDbEngine({ path });
  engine.enableValueFiles?.();
  for (const [key, value] of Object.entries({ ...stored, deleted: 'x' }))
    await engine.write([{ kind: 'put', key: Buffer.from(key), value: Buffer.from(value) }], { sync: false });
  await engine.write([{ kind: 'delete', key: Buffer.from('deleted') }], { sync: true });
  await engine.close();
  return () => rmSync(folder, { recursive: true });
});

test('a kill at any step loses nothing, and the migration can be run again', async () => {
  const { states, keepState } = recordSteps();
  expect(await migrate({ onProgress: keepState })).toEqual({ kind: 'migrated', entries: 8 });
  expect(new Set(states.map(usesRocksDb))).toEqual(new Set([false, true]));
  for (const state of [...states, path]) {
    if (usesRocksDb(state)) await expectReleasesToReject(state);
    expect(await contentsOf(state), state).toEqual(stored);
    if (!usesRocksDb(state)) await migrate({ path: state });
    expect(await contentsOf(state), state).toEqual(stored);
    expect(readdirSync(state)).toEqual(['lock', 'lsm', 'mark', 'rocksdb']);
  }
});

test('a kill at any step of the first start leaves a usable directory', async () => {
  rmSync(path, { recursive: true });
  const { states } = recordSteps();
  await contentsOf(path);
  expect(new Set(states.map(usesRocksDb))).toEqual(new Set([false, true]));
  for (const state of states) {
    if (usesRocksDb(state)) await expectReleasesToReject(state);
    expect(await contentsOf(state), state).toEqual({});
    await expectReleasesToReject(state);
  }
});

test('syncs each step before the next, so that a power failure is no worse than a kill', async () => {
  const { calls } = recordSteps();
  await migrate();
  const syncsOf = (name: string, prefix = ''): string[] =>
    ['', ...readdirSync(join(path, name), { recursive: true })].map(
      (file) => `sync ${join(prefix, name, `${file}`)}`,
    );
  const fenceAt = calls.indexOf('writeFile btree');
  expect(calls.slice(0, fenceAt)).toEqual(expect.arrayContaining(syncsOf('rocksdb', 'migrating')));
  expect(calls.slice(fenceAt)).toEqual([
    ...['writeFile btree', 'sync .'],
    ...['rename migrating/rocksdb', 'sync .'],
    ...['rm values', 'rm lsm', 'mkdir lsm', 'writeFile lsm/PLACEHOLDER', ...syncsOf('lsm'), 'sync .'],
    ...['rm btree', 'sync .'],
    'rm migrating',
  ]);
});

test.for<[string, Partial<MigrationOptions>, RegExp]>([
  [
    'the disk is too small',
    { measureSpace: async () => ({ free: 300_000, size: 2 ** 30 }), reserveBytes: 0 },
    /needs 1 MiB/,
  ],
  [
    'the copy would use the reserve',
    { measureSpace: async () => ({ free: 2 ** 28, size: 2 ** 30 }) },
    /needs 513 MiB.*only 256 MiB/,
  ],
  [
    'the copies of all shards would not fit together',
    { measureSpace: async () => ({ free: 2 ** 21, size: 2 ** 30 }), reserveBytes: 0, diskStores: 16 },
    /the copies of the 16 stores on this disk need .*only 2 MiB/,
  ],
  ['it is canceled', { signal: AbortSignal.abort() }, /aborted/],
  [
    'the copy is corrupt',
    {
      onProgress: ({ step, entries }) =>
        step === 'verifying' && entries === 0 && flipBit('migrating/rocksdb/values'),
    },
    /the copy differs/,
  ],
])('keeps LevelDB and discards the copy if %s', async ([, options, message]) => {
  expect(await migrate(options)).toMatchObject({
    kind: 'failed',
    error: { message: expect.stringMatching(message) },
  });
  expect(readdirSync(path)).toEqual(['lock', 'lsm', 'mark', 'values']);
  expect(await contentsOf(path)).toEqual(stored);
});

test('does not migrate a corrupt table', async () => {
  // Reopening the store moves its log into a table.
  await contentsOf(path);
  flipBit('lsm', '.ldb');
  await expect(migrate()).rejects.toMatchObject({ code: 'damaged' });
  expect(usesRocksDb(path)).toBe(false);
});

test('a second node cannot disturb a migration', async () => {
  const measureSpace = async (): Promise<undefined> => {
    await expect(contentsOf(path)).rejects.toMatchObject({ code: 'locked' });
  };
  expect(await migrate({ measureSpace })).toMatchObject({ kind: 'migrated' });
  expect(await contentsOf(path)).toEqual(stored);
});

test('does not start empty if the rocksdb folder is lost', async () => {
  await migrate();
  rmSync(join(path, 'rocksdb'), { recursive: true });
  await expect(contentsOf(path)).rejects.toThrow('its rocksdb folder is missing');
});

function migrate(options: Partial<MigrationOptions> = {}): Promise<MigrationOutcome> {
  return migrateToRocksDb({ path, measureSpace: async () => undefined, onProgress: () => {}, ...options });
}

async function contentsOf(directory: string, open: OpenEngine = openEngine): Promise<Record<string, string>> {
  const engine = await open({ kind: 'lsm', path: directory });
  const range = { from: new Uint8Array(0), to: Uint8Array.of(0xff) };
  const contents: Record<string, string> = {};
  for await (const [key, value] of engine.entries(range))
    contents[Buffer.from(key).toString()] = Buffer.from(value).toString();
  await engine.close();
  return contents;
}

/** Each release must either fail to open the engine, or find only the placeholder's storage format. */
async function expectReleasesToReject(directory: string): Promise<void> {
  for (const release of levelDbReleases) {
    const storage = join(await checkoutOfRelease(releaseCommits[release]), 'src/storage');
    const file = ['engines/open-engine.ts', 'open-engine.ts']
      .map((name) => join(storage, name))
      .find(existsSync);
    const released: { openEngine: OpenEngine } = await import(`${file}`);
    const found = await contentsOf(directory, released.openEngine).then(Object.keys, ({ code }) => [code]);
    expect(found, directory).toEqual([expect.stringMatching(/^(other-engine|.format)$/)]);
  }
}

function flipBit(name: string, suffix = ''): void {
  const file = join(path, name, `${readdirSync(join(path, name)).find((each) => each.endsWith(suffix))}`);
  const bytes = readFileSync(file);
  bytes.writeUInt8(bytes.readUInt8(100) ^ 1, 100);
  writeFileSync(file, bytes);
}

/** Records the file system calls in `path`, and copies the directory as a kill before each step of the switch would leave it. */
function recordSteps(): {
  readonly calls: string[];
  readonly states: string[];
  readonly keepState: () => void;
} {
  const calls: string[] = [];
  const states: string[] = [];
  const keepState = (): void => {
    const state = join(folder, `state-${states.length}`);
    cpSync(path, state, { recursive: true });
    states.push(state);
  };
  const record = (call: string, file: unknown): void => {
    const name = relative(path, `${file}`) || '.';
    if (/^(\.\.|lock|mark)/.test(name)) return;
    calls.push(`${call} ${name}`);
    if (call !== 'sync' && /^(\w+|migrating\/rocksdb|lsm\/PLACEHOLDER)$/.test(name)) keepState();
  };
  for (const call of ['mkdir', 'rename', 'rm', 'writeFile'] as const) {
    const original = promises[call];
    vi.spyOn(promises, call).mockImplementation((...parameters: unknown[]) => {
      record(call, parameters[0]);
      return Reflect.apply(original, promises, parameters);
    });
  }
  const { open } = promises;
  vi.spyOn(promises, 'open').mockImplementation(async (file, ...rest) => {
    const handle = await open(file, ...rest);
    const sync = handle.sync.bind(handle);
    return Object.assign(handle, { sync: () => sync().then(() => record('sync', file)) });
  });
  syncBuiltinESMExports();
  onTestFinished(() => {
    vi.restoreAllMocks();
    syncBuiltinESMExports();
  });
  return { calls, states, keepState };
}
