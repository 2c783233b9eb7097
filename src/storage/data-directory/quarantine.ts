import { lstat, mkdir, readdir, rename } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { engineError } from '../engines/engine-failure.ts';
import { syncDirectory } from './directories.ts';

/**
 * Moves an unusable data directory to `<path>.outdated-<stamp>` for inspection and returns the new path. Rejects with EngineError.
 */
export type Quarantine = (path: string, stamp: string) => Promise<string>;

/**
 * If the directory can't be renamed, this moves its contents into a subdirectory instead. That happens if the directory is a mount
 * point, a symlink to another disk, or the only directory that the process can write to.
 */
export const quarantineDirectory: Quarantine = async (path, stamp) => {
  const directory = path.replace(/(?<=[^/])\/+$/, '');
  const destination = `${directory}.outdated-${stamp}`;
  try {
    if (await isRenamed(directory, destination)) {
      await syncDirectory(dirname(destination));
      return destination;
    }
    const inside = join(directory, `outdated-${stamp}`);
    await mkdir(inside);
    for (const name of await readdir(directory))
      if (!isLeft(name)) await rename(join(directory, name), join(inside, name));
    await syncDirectory(directory);
    return inside;
  } catch (cause) {
    throw engineError(cause, 'quarantining', path);
  }
};

async function isRenamed(directory: string, destination: string): Promise<boolean> {
  // Renaming would move only the symlink, and the new directory would end up on the wrong disk.
  if ((await lstat(directory)).isSymbolicLink()) return false;
  try {
    await rename(directory, destination);
    return true;
  } catch (error) {
    const code = (error as NodeJS.ErrnoException).code ?? '';
    if (['EBUSY', 'EXDEV', 'EACCES', 'EPERM', 'EROFS'].includes(code)) return false;
    throw error;
  }
}

/** Returns true for entries that stay in place: earlier quarantines, and `lost+found`, which only root can move. */
function isLeft(name: string): boolean {
  return name.startsWith('outdated-') || name === 'lost+found';
}
