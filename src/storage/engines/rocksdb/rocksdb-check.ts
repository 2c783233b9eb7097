/**
 * Verifies RocksDB's manifest and logs before the database is opened. RocksDB silently ignores a missing log, and everything that
 * follows a corrupt entry. live-tables.ts checks the tables. The files have LevelDB's log format.
 */

import { readdir, readFile, rm, stat, truncate, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { corruptError } from '../engine-failure.ts';
import { Reader, readLog } from './leveldb-log.ts';

/** If a manifest edit sets the oldest log that is still needed, it starts with this tag. Format: rocksdb db/version_edit.cc. */
const logNumberTag = 2;

const minimalOptions = `[Version]
rocksdb_version=11.13.2
options_file_version=1.1
[DBOptions]
[CFOptions "default"]
compression=kLZ4Compression
`;

/** Removes the torn end of any file, and reports whether there was one. Throws EngineError `damaged` if other data is missing. */
export async function checkRocksFiles(folder: string): Promise<{ readonly tailDropped: boolean }> {
  const names = new Set(await readdir(folder));
  const logs = [...names].filter((name) => /^\d+\.log$/.test(name));
  if (await isNeverOpened(folder, names)) {
    // RocksDB doesn't create a database in a folder that has logs, even empty ones.
    for (const name of [...logs, 'CURRENT']) await rm(join(folder, name), { force: true });
    return { tailDropped: false };
  }
  const current = await currentManifest(folder, names);
  const manifest = readLog(await readFile(join(folder, current)));
  if (manifest.state === 'corrupt') throw corruptError(folder, `${current} has unreadable entries`);

  // After a flush, the manifest has the exact number of the oldest log. Until then, it has only a lower bound, and the log is the one
  // that RocksDB created just before the manifest. This check also fails if the manifest has lost the edit of a completed flush.
  const oldest = manifest.entries.reduce((number, edit) => Math.max(number, logNumberIn(edit)), 0);
  const live = logs.filter((name) => numberOf(name) >= oldest);
  if (!live.some((name) => numberOf(name) <= Math.max(oldest, numberOf(current))))
    throw corruptError(folder, `the log that ${current} refers to is missing`);

  const torn = new Map<string, number>(manifest.state === 'whole' ? [] : [[current, manifest.end]]);
  for (const name of live) {
    const { state, end } = readLog(await readFile(join(folder, name)));
    if (state === 'corrupt')
      throw corruptError(join(folder, name), 'entries in the middle of the log are unreadable');
    if (state !== 'whole') torn.set(name, end);
  }
  // RocksDB would reject a torn manifest, and would discard all logs after a torn one.
  for (const [name, end] of torn) await truncate(join(folder, name), end);
  await resetOptions(folder, names);
  return { tailDropped: torn.size > 0 };
}

/** Returns the name of the manifest. `names` lists the folder's files. Throws EngineError `damaged`. */
export async function currentManifest(folder: string, names: ReadonlySet<string>): Promise<string> {
  if (!names.has('CURRENT')) throw corruptError(folder, 'data files exist but the CURRENT file is missing');
  const current = /^(MANIFEST-\d+)\n$/.exec(await readFile(join(folder, 'CURRENT'), 'latin1'))?.[1];
  if (current === undefined || !names.has(current))
    throw corruptError(folder, 'CURRENT does not point to an existing manifest');
  return current;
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

/**
 * The binding doesn't open a database without a readable options file, although it uses only the file's compression setting. The
 * file has no checksum, and an interrupted first start can leave none, so every start replaces it.
 */
async function resetOptions(folder: string, names: ReadonlySet<string>): Promise<void> {
  for (const name of names) if (name.startsWith('OPTIONS-')) await rm(join(folder, name));
  await writeFile(join(folder, 'OPTIONS-000001'), minimalOptions);
}

function logNumberIn(edit: Uint8Array): number {
  const reader = new Reader(edit);
  return reader.varint() === logNumberTag ? (reader.varint() ?? 0) : 0;
}

function numberOf(name: string): number {
  return Number(/\d+/.exec(name)?.[0]);
}
