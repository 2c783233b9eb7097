/**
 * Verifies a LevelDB database before it is opened. LevelDB silently drops data that it can't read, but a replica must know when it
 * has lost data.
 */

import { readdir, readFile, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { corruptError } from '../engine-failure.ts';
import { readLog } from './lsm-log.ts';
import { type LiveTable, liveFilesIn } from './lsm-manifest.ts';
import { tableCorruption } from './lsm-table.ts';

/** The files that LevelDB will read when it opens the database. */
export interface LsmFiles {
  readonly tables: readonly LiveTable[];
  readonly logNames: readonly string[];
  readonly tailDropped: boolean;
}

/**
 * Throws EngineError `damaged` if a file is missing or unreadable. With `tables`, also verifies every table block's checksum.
 * `tailDropped` is true if a log ends in a torn entry, which LevelDB will drop, or if this function truncated a log at a hole.
 */
export async function checkLsmFiles(
  folder: string,
  options: { readonly tables: boolean },
): Promise<LsmFiles> {
  const names = new Set(await readdir(folder).catch(() => []));
  if (!names.has('CURRENT')) {
    // Without CURRENT, LevelDB would create an empty store over any existing data files. A crash during the very first start can
    // also leave CURRENT missing, but in that case there are no data files.
    const data = [...names].find((name) => /\.(log|ldb|sst)$/.test(name));
    if (data !== undefined) throw corruptError(folder, `${data} exists but the CURRENT file is missing`);
    return { tables: [], logNames: [], tailDropped: false };
  }
  const current = /^(MANIFEST-\d+)\n$/.exec(await readFile(join(folder, 'CURRENT'), 'latin1'))?.[1];
  if (current === undefined || !names.has(current))
    throw corruptError(folder, 'CURRENT does not point to an existing manifest');

  const manifest = readLog(await readFile(join(folder, current)));
  const live =
    manifest.state === 'damaged' || manifest.state === 'holed' ? undefined : liveFilesIn(manifest.entries);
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
  let tailDropped = manifest.state === 'torn';
  for (const name of logNames) {
    const { state, end } = readLog(await readFile(join(folder, name)));
    if (state === 'damaged')
      throw corruptError(join(folder, name), 'entries in the middle of the log are unreadable');
    // Truncate at the hole, because LevelDB would otherwise skip it and apply the later entries.
    if (state === 'holed') await truncate(join(folder, name), end);
    tailDropped ||= state !== 'whole';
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
  return { tables: [...live.tables.values()], logNames, tailDropped };
}
