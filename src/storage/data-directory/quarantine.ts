/**
 * Moves a data directory out of the way without deleting anything. Its contents may not be served any more, but somebody may
 * still want to look at them.
 */

import { lstat, mkdir, readdir, rename } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { engineError } from '../engines/engine-failure.ts';
import { syncDirectory } from './directories.ts';

/** Moves the directory `path` to `<path>.outdated-<stamp>` and returns where it is. Rejects with EngineError. */
export type Quarantine = (path: string, stamp: string) => Promise<string>;

/**
 * Does this in the file system. If the directory cannot be renamed, its contents are moved to a folder inside it: it may be a mount
 * point, a link to another disk, or all that this process may write to.
 */
export const quarantineDirectory: Quarantine = async (path, stamp) => {
  const directory = path.replace(/(?<=[^/])\/+$/, '');
  const aside = `${directory}.outdated-${stamp}`;
  try {
    if (await isRenamed(directory, aside)) {
      await syncDirectory(dirname(aside));
      return aside;
    }
    const inside = join(directory, `outdated-${stamp}`);
    await mkdir(inside);
    for (const name of await readdir(directory))
      if (!isLeft(name)) await rename(join(directory, name), join(inside, name));
    await syncDirectory(directory);
    return inside;
  } catch (cause) {
    throw engineError(cause, 'setting aside', path);
  }
};

async function isRenamed(directory: string, aside: string): Promise<boolean> {
  // Only the link would be renamed, and the next directory would be on the disk of the link.
  if ((await lstat(directory)).isSymbolicLink()) return false;
  try {
    await rename(directory, aside);
    return true;
  } catch (error) {
    const code = (error as NodeJS.ErrnoException).code ?? '';
    if (['EBUSY', 'EXDEV', 'EACCES', 'EPERM', 'EROFS'].includes(code)) return false;
    throw error;
  }
}

/** What was set aside before, and the folder that belongs to the file system of a mount point. Only root can move that. */
function isLeft(name: string): boolean {
  return name.startsWith('outdated-') || name === 'lost+found';
}
