/** Finds and verifies the files that make up a closed LevelDB database, without changing them. */

import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { corruptError } from '../../engines/engine-failure.ts';
import { compareVersions, entriesIn, type TableEntry } from '../../engines/rocksdb/key-versions.ts';
import { readLog } from '../../engines/rocksdb/leveldb-log.ts';
import { type LiveTable, liveFilesIn } from '../../engines/rocksdb/manifest.ts';
import { isNeverOpened } from '../../engines/rocksdb/rocksdb-check.ts';
import { currentManifest } from '../../engines/rocksdb/rocksdb-files.ts';
import { tableCorruption, tableEntries } from './leveldb-table.ts';

export interface LevelDbFiles {
  readonly tables: readonly LiveTable[];
  /** The writes that are only in the logs, in the order of `compareVersions`. */
  readonly logged: readonly TableEntry[];
  /** True if the end of a log or of the manifest is unreadable, and is ignored. */
  readonly tailDropped: boolean;
}

/** Rejects with EngineError `damaged` if a file is missing, or if the manifest or a log is corrupt. */
export async function readLevelDbFiles(folder: string): Promise<LevelDbFiles> {
  const names = new Set(await readdir(folder));
  if (await isNeverOpened(folder, names)) return { tables: [], logged: [], tailDropped: false };
  const current = currentManifest(folder, names);
  if (current === undefined)
    throw corruptError(folder, 'CURRENT is missing or does not point to an existing manifest');
  const manifest = readLog(await readFile(join(folder, current)));
  const live = manifest.state === 'corrupt' ? undefined : liveFilesIn(manifest.entries);
  if (live === undefined) throw corruptError(folder, `${current} has unreadable entries`);

  // The log that the manifest refers to must exist, because LevelDB deletes a log only after the manifest refers to a newer one. If
  // the manifest is torn, this check also distinguishes a crash from corruption. If the log exists, the process merely crashed
  // while appending to the manifest, and all the files from before that edit still exist. Otherwise, the manifest has lost an entry.
  const logNames = [...names].filter(
    (name) => name.endsWith('.log') && Number.parseInt(name, 10) >= live.logNumber,
  );
  if (!logNames.some((name) => Number.parseInt(name, 10) === live.logNumber))
    throw corruptError(folder, `log ${live.logNumber}, which ${current} refers to, is missing`);
  let tailDropped = manifest.state !== 'whole';
  const logged: TableEntry[] = [];
  for (const name of logNames) {
    const { state, entries: batches } = readLog(await readFile(join(folder, name)));
    if (state === 'corrupt')
      throw corruptError(join(folder, name), 'entries in the middle of the log are unreadable');
    tailDropped ||= state !== 'whole';
    for (const batch of batches) for (const entry of entriesIn(batch)) logged.push(entry);
  }
  const tables = [...live.tables.values()];
  const missing = tables.find((table) => !names.has(nameOf(table)));
  if (missing !== undefined) throw corruptError(folder, `table ${missing.number} is missing`);
  return { tables, logged: logged.sort(compareVersions), tailDropped };
}

/** Verifies a table, and returns its entries. Rejects with EngineError `damaged`. */
export async function readTable(folder: string, table: LiveTable): Promise<Iterator<TableEntry, undefined>> {
  const path = join(folder, nameOf(table));
  const bytes = await readFile(path);
  const corruption =
    bytes.length === table.bytes
      ? tableCorruption(bytes)
      : `${bytes.length} bytes long instead of ${table.bytes}`;
  if (corruption !== undefined) throw corruptError(path, corruption);
  return tableEntries(bytes);
}

function nameOf({ number }: LiveTable): string {
  return `${String(number).padStart(6, '0')}.ldb`;
}
