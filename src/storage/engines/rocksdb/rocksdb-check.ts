/**
 * Verifies a RocksDB store before it is opened, and only then prepares its files. RocksDB silently ignores a missing log and everything
 * that follows a corrupt entry, and it deletes the files that it doesn't expect.
 */

import { copyFile, mkdtemp, readdir, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { mapKeyOf } from '../../../core/bytes.ts';
import { yieldToEventLoop } from '../../../env/async.ts';
import { systemEnv } from '../../../env/system-env.ts';
import { syncDirectory, syncTree } from '../../data-directory/directories.ts';
import { markAsCopy, readDirectoryMark } from '../../data-directory/directory-marker.ts';
import { readPart } from '../../data-directory/read-only-file.ts';
import type { EngineOptions, StorageEngine } from '../../engine.ts';
import { readEntry } from '../../migration/raw-identity.ts';
import { readValue, valueFileName } from '../../value-files/value-files.ts';
import { placeIn } from '../../value-files/value-place.ts';
import { corruptError } from '../engine-failure.ts';
import { planReplay } from './front-log.ts';
import { entriesIn, type KeyVersion, newestVersions, sortedRun, type TableEntry } from './key-versions.ts';
import type { LiveTable } from './manifest.ts';
import { entriesOfFields } from './packed-fields.ts';
import {
  frontLogName,
  logFormat,
  readLogs,
  readManifest,
  type StoredLog,
  tableNameOf,
} from './rocksdb-files.ts';
import { isLogName, readSyncRecord, resetSyncRecord, syncRecordName } from './sync-record.ts';
import { type TableOptions, tableEntries, verifyTable } from './table-file.ts';

export interface CheckedFiles {
  /** See `StorageEngine.tailDropped`. */
  readonly tailDropped: boolean;
  /** True if the store continues from before a corrupt part of its logs. */
  readonly isRolledBack: boolean;
}

type CheckOptions = Pick<EngineOptions, 'path' | 'integrityCheck' | 'rollback'>;
type Lookup = Pick<StorageEngine, 'get'>;

/** A store whose tables are no larger than this is verified in full before it opens. */
const startupTableBytes = 16 * 2 ** 20;
const entriesPerYield = 4_096;
const keptLogsPrefix = 'corrupt-logs.';

const minimalOptions = `[Version]
rocksdb_version=11.13.2
options_file_version=1.1
[DBOptions]
[CFOptions "default"]
compression=kLZ4Compression
`;

/** Throws EngineError `damaged` if the store may lack an acknowledged write and can't roll back. It has then changed no file. */
export async function checkRocksFiles(folder: string, options: CheckOptions): Promise<CheckedFiles> {
  const names = new Set(await readdir(folder));
  const synced = readSyncRecord(folder);
  if (Object.keys(synced.logs).length === 0 && (await isNeverOpened(folder, names))) {
    // RocksDB doesn't create a database in a folder that has logs, even empty ones.
    for (const name of [...names].filter(isLogName)) await rm(join(folder, name));
    await rm(join(folder, 'CURRENT'), { force: true });
    await resetSyncRecord(folder);
    return { tailDropped: false, isRolledBack: false };
  }
  const manifest = readManifest(folder, names);
  if (manifest.kind === 'corrupt') throw corruptError(folder, manifest.problem);
  const { tables } = manifest;
  if (options.integrityCheck !== 'quick') verifyFirstTables(folder, tables);
  const logs = readLogs(folder, names, { oldest: manifest.logNumber, synced });
  const corrupt = logs.find(({ problem }) => problem !== undefined);
  const kept = corrupt === undefined ? logs : logs.slice(0, logs.indexOf(corrupt) + 1);
  const stored = identityIn(folder, tables, loggedEntries(kept));
  const replay = planReplay(stored, readPart(join(folder, frontLogName)), logFormat, synced.front);
  const problem =
    corrupt?.problem ??
    (replay.kind === 'corrupt'
      ? `${frontLogName} is missing or unreadable, or doesn't match the other files`
      : undefined);

  const replayed = replay.entries
    .flatMap(entriesOfFields)
    .map((entry, at) => ({ ...entry, sequence: 2 ** 52 + at }));
  const recovered = overlaid(stored, replayed);
  if (problem !== undefined && options.rollback?.isAllowed(resolving(folder, recovered)) !== true)
    throw corruptError(folder, `${problem}, so acknowledged writes may be missing`);
  if (await isLiveCopy(options.path, recovered))
    await checkValueFiles(folder, tables, [...loggedEntries(kept), ...replayed]);

  if (problem !== undefined) {
    const copies = [...logs.map(({ name }) => name), frontLogName, syncRecordName];
    const keptAt = await keepCopies(
      options.path,
      folder,
      copies.filter((name) => names.has(name)),
    );
    // This comes before any cut, so that a crash can't make the store forget its loss.
    await markAsCopy(options.path);
    options.rollback?.onRollback(problem, keptAt);
  }
  // RocksDB would reject a torn manifest, and would discard all logs after a torn one.
  const torn = [{ ...manifest.file, name: manifest.name }, ...kept].filter(({ state }) => state !== 'whole');
  for (const { name } of logs.slice(kept.length)) await rm(join(folder, name), { force: true });
  for (const { name, end } of torn) await truncate(join(folder, name), end);
  await resetOptions(folder, names);
  await resetSyncRecord(folder);
  return { tailDropped: torn.length > 0 || problem !== undefined, isRolledBack: problem !== undefined };
}

/**
 * Returns true if the folder is empty or was left by an interrupted first start. The first manifest is never synced and refers to
 * a log that never exists. The library replaces that manifest before it accepts a write.
 */
export async function isNeverOpened(folder: string, names: ReadonlySet<string>): Promise<boolean> {
  for (const name of names)
    if (/\.(log|ldb|sst)$/.test(name) && (await stat(join(folder, name))).size > 0) return false;
  return !names.has('CURRENT') || (await readFile(join(folder, 'CURRENT'), 'latin1')) === 'MANIFEST-000001\n';
}

function strictly(folder: string, table: LiveTable): readonly [string, TableOptions] {
  const onCorrupt = (problem: string): never => {
    throw corruptError(folder, `in the table ${tableNameOf(table)}, ${problem}`);
  };
  return [join(folder, tableNameOf(table)), { onCorrupt }];
}

function verifyFirstTables(folder: string, tables: readonly LiveTable[]): void {
  let left = startupTableBytes;
  for (const table of tables.toSorted((a, b) => a.bytes - b.bytes)) {
    const [path, options] = strictly(folder, table);
    if (left > 0) verifyTable(path, left, options);
    left -= table.bytes;
  }
}

function* loggedEntries(logs: readonly StoredLog[]): Generator<TableEntry> {
  for (const { entries } of logs) for (const batch of entries) yield* entriesIn(batch);
}

function merged(
  folder: string,
  tables: readonly LiveTable[],
  logged: readonly TableEntry[],
): Iterable<TableEntry> {
  const runs = tables.map((table) => ({
    first: table.smallest.key,
    entries: tableEntries(...strictly(folder, table)),
  }));
  return newestVersions([...runs, sortedRun(logged)]);
}

/** Reads the entries that begin with a zero byte, which are the identity and the front log's position. */
function identityIn(folder: string, tables: readonly LiveTable[], logged: Iterable<TableEntry>): Lookup {
  const isIdentity = ({ key }: KeyVersion): boolean => key[0] === 0;
  const [recent, found]: [TableEntry[], TableEntry[]] = [[], []];
  for (const entry of logged) if (isIdentity(entry)) recent.push(entry);
  const first = tables.filter(({ smallest }) => isIdentity(smallest));
  for (const entry of merged(folder, first, recent)) {
    if (!isIdentity(entry)) break;
    found.push(entry);
  }
  return overlaid({ get: () => undefined }, found);
}

function overlaid(base: Lookup, entries: readonly TableEntry[]): Lookup {
  const values = new Map(entries.map(({ key, value }) => [mapKeyOf(key), value]));
  return { get: (key) => (values.has(mapKeyOf(key)) ? values.get(mapKeyOf(key)) : base.get(key)) };
}

function resolving(folder: string, base: Lookup): Lookup {
  return {
    get(key) {
      const value = base.get(key);
      const place = value && placeIn(key, value);
      return place === undefined ? value : readValue(join(folder, 'values'), place);
    },
  };
}

/** The copy of a crashed node's directory also counts, because it looks the same. */
async function isLiveCopy(path: string, store: Lookup): Promise<boolean> {
  const mark = readEntry(store, 'mark');
  if (mark === undefined || readEntry(store, 'ended-clean')?.[0] === 1) return false;
  const { found } = await readDirectoryMark(path);
  // A rollback has invalidated the markers itself, and its peers repair the records whose value files are gone.
  if (found.length === 0 && (await readdir(path)).some((name) => name.startsWith(keptLogsPrefix)))
    return false;
  return !found.includes(Buffer.from(mark).toString());
}

/** A copy can lack the newest values, or a file that was collected during the copy. Only a scan of all pointers finds both. */
async function checkValueFiles(
  folder: string,
  tables: readonly LiveTable[],
  logged: readonly TableEntry[],
): Promise<void> {
  const { timers } = systemEnv();
  const sizes = new Map<string, number>();
  for (const name of await readdir(join(folder, 'values')))
    sizes.set(name, (await stat(join(folder, 'values', name))).size);
  let count = 0;
  for (const { key, value } of merged(folder, tables, logged)) {
    if (++count % entriesPerYield === 0) await yieldToEventLoop(timers);
    const place = value && placeIn(key, value);
    if (place === undefined) continue;
    const name = valueFileName(place.file);
    if (place.offset + place.length > (sizes.get(name) ?? 0))
      throw corruptError(folder, `values/${name} is missing or too short, as in a copy of a running node`);
  }
}

/** Copies files into a new folder of the data directory, and returns its path. */
async function keepCopies(path: string, folder: string, names: readonly string[]): Promise<string> {
  const copy = await mkdtemp(join(path, keptLogsPrefix));
  try {
    for (const name of names) await copyFile(join(folder, name), join(copy, name));
    await syncTree(copy);
    await syncDirectory(path);
    return copy;
  } catch (error) {
    // A supervisor that restarts the node must not fill the disk with partial copies.
    await rm(copy, { recursive: true, force: true });
    throw error;
  }
}

/**
 * The binding doesn't open a database without a readable options file, although it uses only the file's compression setting. The
 * file has no checksum, and an interrupted first start can leave none, so every start replaces it.
 */
async function resetOptions(folder: string, names: ReadonlySet<string>): Promise<void> {
  for (const name of names) if (name.startsWith('OPTIONS-')) await rm(join(folder, name));
  await writeFile(join(folder, 'OPTIONS-000001'), minimalOptions);
}
