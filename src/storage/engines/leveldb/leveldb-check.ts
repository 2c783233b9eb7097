/**
 * Verifies a LevelDB database before it is opened. LevelDB silently drops data that it can't read, but a replica must know when it
 * has lost data.
 */

import { readdir, readFile, rm, stat, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { pathExists } from '../../data-directory/directories.ts';
import { corruptError } from '../engine-failure.ts';
import { readLog } from './leveldb-log.ts';
import { type LiveTable, liveFilesIn } from './leveldb-manifest.ts';
import type { LoggedBatches } from './leveldb-recovery.ts';
import { tableCorruption } from './leveldb-table.ts';

/** The files that LevelDB will read when it opens the database. */
export interface LevelDbFiles {
  readonly tables: readonly LiveTable[];
  /** True if LevelDB must create the store. */
  readonly isNew: boolean;
  /** True if the end of a log or of the manifest was unreadable and is discarded. */
  readonly tailDropped: boolean;
  /** The logs that LevelDB must recover, oldest first. */
  readonly logs: readonly LoggedBatches[];
}

/** Throws EngineError `damaged` if a file is missing or unreadable. With `tables`, also verifies every table block's checksum. */
export async function checkLevelDbFiles(
  folder: string,
  options: { readonly tables: boolean },
): Promise<LevelDbFiles> {
  const names = new Set(pathExists(folder) ? await readdir(folder) : []);
  if (await isNeverOpened(folder, names)) {
    await rm(join(folder, 'CURRENT'), { force: true });
    return { tables: [], isNew: true, tailDropped: false, logs: [] };
  }
  const current = await currentManifest(folder, names);
  const manifest = readLog(await readFile(join(folder, current)));
  const live = manifest.state === 'corrupt' ? undefined : liveFilesIn(manifest.entries);
  if (live === undefined) throw corruptError(folder, `${current} has unreadable entries`);

  // The log that the manifest refers to must exist, because LevelDB deletes a log only after the manifest refers to a newer one. If
  // the manifest is torn, this check also distinguishes a crash from corruption. If the log exists, the process merely crashed
  // while appending to the manifest. If the log is missing, the manifest has lost an entry.
  const logNames = [...names].filter(
    (name) => name.endsWith('.log') && Number.parseInt(name, 10) >= live.logNumber,
  );
  if (!logNames.some((name) => Number.parseInt(name, 10) === live.logNumber)) {
    throw corruptError(folder, `log ${live.logNumber}, which ${current} refers to, is missing`);
  }
  let tailDropped = manifest.state !== 'whole';
  const logs: LoggedBatches[] = [];
  for (const name of logNames) {
    const { state, end, entries } = readLog(await readFile(join(folder, name)));
    if (state === 'corrupt')
      throw corruptError(join(folder, name), 'entries in the middle of the log are unreadable');
    // Truncate at the hole, because LevelDB would otherwise skip it and apply the later entries.
    if (state === 'holed') await truncate(join(folder, name), end);
    tailDropped ||= state !== 'whole';
    logs.push({ number: Number.parseInt(name, 10), batches: entries });
  }

  for (const { number, bytes } of live.tables.values()) {
    const name = [`${String(number).padStart(6, '0')}.ldb`, `${String(number).padStart(6, '0')}.sst`].find(
      (file) => names.has(file),
    );
    if (name === undefined) throw corruptError(folder, `table ${number} is missing`);
    if (!options.tables) continue;
    const table = await readFile(join(folder, name));
    const corruption =
      table.length === bytes ? tableCorruption(table) : `${table.length} bytes long instead of ${bytes}`;
    if (corruption !== undefined) throw corruptError(join(folder, name), corruption);
  }
  // LevelDB rejects a manifest whose last edit has an unwritten page. It's safe to drop that edit, because
  // all the files from before the edit still exist.
  if (manifest.state !== 'whole') await truncate(join(folder, current), manifest.end);
  logs.sort((a, b) => a.number - b.number);
  return { tables: [...live.tables.values()], isNew: false, tailDropped, logs };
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
 * Returns true if the folder is empty or was left by an interrupted first start. LevelDB's first manifest is never synced and refers
 * to a log that never exists. LevelDB replaces that manifest before it accepts a write.
 */
export async function isNeverOpened(folder: string, names: ReadonlySet<string>): Promise<boolean> {
  for (const name of names)
    if (/\.(log|ldb|sst)$/.test(name) && (await stat(join(folder, name))).size > 0) return false;
  return !names.has('CURRENT') || (await readFile(join(folder, 'CURRENT'), 'latin1')) === 'MANIFEST-000001\n';
}
