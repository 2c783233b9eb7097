/**
 * Interrupts and sabotages the migration of a directory that release 0.3.0 wrote.
 *
 * @module-tag gate
 */

import {
  appendFileSync,
  cpSync,
  existsSync,
  promises,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { join, relative } from 'node:path';
import { beforeEach, expect, onTestFinished, test, vi } from 'vitest';
import { readStoreFiles, temporaryStore } from '../../../test/acceptance/engine/store-files.ts';
import { unpackSample } from '../../../test/released-data/samples.ts';
import { withLevelDb } from '../../../test/support/leveldb-directory.ts';
import { nodeId } from '../../core/identity.ts';
import { crc32 } from '../../env/crc32.ts';
import { openEngine } from '../engines/open-engine.ts';
import { openValue, sealValue } from '../value-envelope.ts';
import { placeIn } from '../value-files/value-place.ts';
import { usesRocksDb } from './library-switch.ts';
import { type LevelDbMigrationOptions, migrateLevelDb } from './migrate-leveldb.ts';
import { readNumber } from './raw-identity.ts';

/** Everything except the identity, which the migration changes. */
const dataKeys = { from: Uint8Array.of(0x01), to: Uint8Array.of(0xff) };
const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
let folder: string;
let path: string;
/** The keys that LevelDB itself finds, without the Merkle trees, and with the entry that marks the store complete. */
let stored: readonly string[];

beforeEach(async () => {
  folder = temporaryStore();
  path = join(folder, 'data');
  using sample = await unpackSample('0.3.0', 'lsm');
  cpSync(join(sample.path, 'data/n1'), path, { recursive: true });
  stored = await withLevelDb(path, async (level) => {
    // The sizes of these values lie around the limits for value files and for a batch.
    for (const [at, bytes] of [0, 14, 2_043, 2_044, 300_000].entries()) {
      const key = Uint8Array.of(0x01, 0xff, at);
      await level.put(key, sealValue(crc32, key, new Uint8Array(bytes)));
    }
    const entries = await level.iterator({ gte: dataKeys.from, lt: dataKeys.to }).all();
    expect(entries.some(([key, value]) => placeIn(key, value) !== undefined)).toBe(true);
    expect(entries.some(([key]) => key[0] === 0x04)).toBe(true);
    return [...entries.flatMap(([key]) => (key[0] === 0x04 ? [] : hex(key))), '0706'].sort();
  });
});

test('a kill at any step loses nothing, and the next start finishes the migration', async () => {
  const original = originalFiles(path);
  const { states, keepState } = recordSteps();
  expect(await migrate({ onProgress: keepState })).toMatchObject({
    tailDropped: false,
    mayHaveHadStaleReads: true,
  });
  expect(new Set(states.map(usesRocksDb))).toEqual(new Set([false, true]));
  for (const state of [...states, path]) {
    if (usesRocksDb(state)) await expectReleasesToReject(state);
    else expect(originalFiles(state), state).toEqual(original);
    await migrate({ path: state });
    expect(await contentsOf(state), state).toEqual({ keys: stored, format: 14, hasOpenEpochs: false });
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
    expect(await contentsOf(state), state).toMatchObject({ keys: [] });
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

test.for<[string, Partial<LevelDbMigrationOptions>, RegExp]>([
  [
    'the disk is too small',
    { measureSpace: async () => ({ free: 300_000, size: 2 ** 30 }), reserveBytes: 0 },
    /was not modified: the copy needs \d MiB.*Enlarge the disk/,
  ],
  [
    'the copy would use the reserve',
    { measureSpace: async () => ({ free: 2 ** 28, size: 2 ** 30 }) },
    /needs 51\d MiB.*only 256 MiB/,
  ],
  [
    'the copies of all shards would not fit together',
    { measureSpace: async () => ({ free: 2 ** 21, size: 2 ** 30 }), reserveBytes: 0, diskStores: 16 },
    /the copies of the 16 stores on this disk need .*only 2 MiB/,
  ],
  ['it is canceled', { signal: AbortSignal.abort(new Error('stop')) }, /^stop$/],
  [
    'the copy is corrupt',
    {
      onProgress: ({ step, entries }) =>
        step === 'verifying' && entries === 0 && flipBit('migrating/rocksdb/values'),
    },
    /was not modified.*the copy differs from the original. Check the disk/,
  ],
  ['a member may run an older release', { offlineUpgrade: false }, /n2 \(release unknown\)/],
  ['the directory belongs to another node', { nodeId: nodeId('n2') }, /belongs to node n1/],
])('changes nothing if %s', async ([, options, message]) => {
  const original = originalFiles(path);
  await expect(migrate(options)).rejects.toThrow(message);
  expect(readdirSync(path)).toEqual(['lock', 'lsm', 'mark', 'values']);
  expect(originalFiles(path)).toEqual(original);
});

test('does not migrate a corrupt table', async () => {
  flipBit('lsm', '.ldb');
  const original = originalFiles(path);
  await expect(migrate()).rejects.toMatchObject({ code: 'damaged' });
  expect([usesRocksDb(path), originalFiles(path)]).toEqual([false, original]);
});

test('reports a torn log after an earlier attempt, and knows if a later release has repaired stale reads', async () => {
  const lsm = join(path, 'lsm');
  appendFileSync(join(lsm, `${readdirSync(lsm).find((name) => name.endsWith('.log'))}`), 'torn entry');
  cpSync(join(lsm, 'CURRENT'), join(lsm, 'REPAIRED'));
  await expect(migrate({ offlineUpgrade: false })).rejects.toMatchObject({ code: 'older-members' });
  expect(await migrate()).toMatchObject({ tailDropped: true, mayHaveHadStaleReads: false });
});

test('a second node cannot disturb a migration', async () => {
  const measureSpace = async (): Promise<undefined> => {
    await expect(contentsOf(path)).rejects.toMatchObject({ code: 'locked' });
  };
  expect(await migrate({ measureSpace })).toBeDefined();
  expect(await contentsOf(path)).toMatchObject({ keys: stored });
});

test('does not start empty if the rocksdb folder is lost', async () => {
  await migrate();
  rmSync(join(path, 'rocksdb'), { recursive: true });
  await expect(contentsOf(path)).rejects.toThrow('its rocksdb folder is missing');
});

function migrate(options: Partial<LevelDbMigrationOptions> = {}): ReturnType<typeof migrateLevelDb> {
  const identity = { clusterId: 'kindred', nodeId: nodeId('n1'), partitionCount: 64 };
  return migrateLevelDb({
    ...identity,
    path,
    offlineUpgrade: true,
    measureSpace: async () => undefined,
    ...options,
  });
}

function originalFiles(directory: string): readonly string[] {
  return ['lsm', 'values', 'mark'].flatMap((name) =>
    Array.from(readStoreFiles(join(directory, name)), ([file, bytes]) => `${name}/${file} ${crc32(bytes)}`),
  );
}

/** Lists the keys whose values pass their checksums. */
async function contentsOf(directory: string): Promise<object> {
  const engine = await openEngine({ kind: 'lsm', path: directory });
  const keys: string[] = [];
  for await (const [key, value] of engine.entries(dataKeys))
    if (openValue(crc32, key, value) !== undefined) keys.push(hex(key));
  const hasOpenEpochs = readNumber(engine, 'epoch-floor') !== readNumber(engine, 'epoch-lease');
  const format = readNumber(engine, 'format');
  await engine.close();
  return { keys, format, hasOpenEpochs };
}

/** Releases before 0.4.0 refuse to start next to `btree`, or on a LevelDB database in format 12. */
async function expectReleasesToReject(directory: string): Promise<void> {
  if (existsSync(join(directory, 'btree'))) return;
  const format = await withLevelDb(directory, async (level) =>
    readNumber({ get: (key) => level.getSync(key) }, 'format'),
  );
  expect(format, directory).toBe(12);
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
