/**
 * Detects a copied data directory. A marker file has two attributes that a copy can't preserve: its inode number and birth time.
 * The device number is not used, because it may change after a reboot or a remount.
 *
 * At each start, the node creates a marker with a new name and removes the old markers. This lets the node detect that an older
 * copy was restored over the directory. Moving the directory within a file system preserves the marker. Moving it to another disk
 * counts as a copy, but the only consequence is that the store generates a new replica ID.
 *
 * A copy made with hard links shares the marker's inode, so the node empties an old marker before it removes it.
 *
 * Two cases go undetected. One is a volume or machine snapshot. The other is a copy that is taken while the node is running and is
 * restored over the directory, or is made with hard links and used in any way, before the node restarts.
 */

import { mkdir, open, readdir, readFile, rm, stat, truncate } from 'node:fs/promises';
import { join } from 'node:path';
import type { DirectoryMark } from '../engine.ts';
import { engineError } from '../engines/engine-failure.ts';
import { syncDirectory, syncTree } from './directories.ts';

const folderName = 'mark';
const advice =
  'This file tells the node whether its data directory is a copy of another one.\n' +
  'Leave it where it is: without it the node takes a new replica id.\n';

/** Reads the markers in the data directory `path`, which must exist. Throws EngineError. */
export async function readDirectoryMark(path: string): Promise<DirectoryMark> {
  const folder = join(path, folderName);
  try {
    await mkdir(folder, { recursive: true });
    // Markers have numeric names.
    const names = (await readdir(folder)).filter((name) => /^[0-9]{1,15}$/.test(name));
    const found = await Promise.all(
      names.map(async (name) => {
        const file = await stat(join(folder, name), { bigint: true });
        return file.size === 0n ? [] : [nameOf(name, file)];
      }),
    );
    return {
      found: found.flat(),
      location: await locationOf(folder),
      async make() {
        const name = String(Math.max(0, ...names.map(Number)) + 1);
        try {
          return await makeMark(path, folder, name);
        } catch (cause) {
          throw engineError(cause, 'marking', path);
        }
      },
      async settle() {
        // If this fails, the remaining markers are removed at the next start.
        for (const name of names) {
          const file = join(folder, name);
          await truncate(file).finally(() => rm(file, { force: true }));
        }
      },
    };
  } catch (cause) {
    throw engineError(cause, 'marking', path);
  }
}

/** Durably invalidates the markers, so that the store takes a new replica ID like a copy. */
export async function markAsCopy(path: string): Promise<void> {
  const folder = join(path, folderName);
  await mkdir(folder, { recursive: true });
  for (const name of await readdir(folder)) await truncate(join(folder, name));
  await syncTree(folder);
}

/**
 * Creates a marker. The file must not be modified after its birth time is read, because some file systems report the change time as
 * the birth time.
 */
async function makeMark(path: string, folder: string, name: string): Promise<string> {
  const file = await open(join(folder, name), 'wx');
  let made: string;
  try {
    await file.writeFile(advice);
    await file.sync();
    made = nameOf(name, await file.stat({ bigint: true }));
  } finally {
    await file.close();
  }
  for (const directory of [folder, path]) await syncDirectory(directory);
  return made;
}

function nameOf(name: string, file: { readonly ino: bigint; readonly birthtimeNs: bigint }): string {
  return `${name}:${file.ino}:${file.birthtimeNs}`;
}

async function locationOf(folder: string): Promise<string | undefined> {
  // Only Linux has this file, and a sandbox may hide it.
  const bootId = await readFile('/proc/sys/kernel/random/boot_id', 'utf8').catch(() => undefined);
  const { dev, ino } = await stat(folder, { bigint: true });
  return bootId === undefined ? undefined : `${bootId.trim()}:${dev}:${ino}`;
}
