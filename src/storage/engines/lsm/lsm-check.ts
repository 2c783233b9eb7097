/**
 * Checks the files of a LevelDB before it is opened. LevelDB opens a damaged store as well as it can, and silently drops what it
 * cannot read. But a replica must know if it has forgotten something. So everything that LevelDB would drop is found here first.
 */

import { readdir, readFile, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import { corruptError } from '../engine-failure.ts';
import { readLog } from './lsm-log.ts';
import { liveFilesIn } from './lsm-manifest.ts';
import { tableCorruption } from './lsm-table.ts';

/**
 * Throws EngineError `damaged` with the name of the file if something is missing or unreadable. With `tables`, every table block is
 * read and its checksum compared. `tailDropped`: the end of a log is lost. It was a half-written entry, which LevelDB will drop, or
 * it began with a hole, and was cut off here.
 */
export async function checkLsmFiles(
  folder: string,
  options: { readonly tables: boolean },
): Promise<{ readonly tailDropped: boolean }> {
  const names = new Set(await readdir(folder).catch(() => []));
  if (!names.has('CURRENT')) {
    // LevelDB would create an empty store over them. (A store whose creation was interrupted has neither.)
    const data = [...names].find((name) => /\.(log|ldb|sst)$/.test(name));
    if (data !== undefined) throw corruptError(folder, `it has ${data} but no file CURRENT`);
    return { tailDropped: false };
  }
  const current = /^(MANIFEST-\d+)\n$/.exec(await readFile(join(folder, 'CURRENT'), 'latin1'))?.[1];
  if (current === undefined || !names.has(current))
    throw corruptError(folder, 'CURRENT names no manifest that is there');

  const manifest = readLog(await readFile(join(folder, current)));
  const live =
    manifest.state === 'damaged' || manifest.state === 'holed' ? undefined : liveFilesIn(manifest.entries);
  if (live === undefined) throw corruptError(folder, `${current} has unreadable entries`);

  // A log is deleted only after the manifest has named its successor, so the log that it names always exists. If the end of the
  // manifest is torn, this tells a crash during an append (the log is still there) from a lost entry (the log is gone).
  const logNames = [...names].filter(
    (name) => name.endsWith('.log') && Number.parseInt(name, 10) >= live.logNumber,
  );
  if (!logNames.some((name) => Number.parseInt(name, 10) === live.logNumber)) {
    throw corruptError(folder, `the log ${live.logNumber} that ${current} names is missing`);
  }
  let tailDropped = manifest.state === 'torn';
  for (const name of logNames) {
    const { state, end } = readLog(await readFile(join(folder, name)));
    if (state === 'damaged')
      throw corruptError(join(folder, name), 'entries in the midst of the log are unreadable');
    // LevelDB would apply the entries behind the hole, without those that were in it.
    if (state === 'holed') await truncate(join(folder, name), end);
    tailDropped ||= state !== 'whole';
  }

  for (const [number, bytes] of live.tables) {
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
  return { tailDropped };
}
