import { chmod, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';

/** The folders of a data directory that can hold keys or values. */
const dataFolder = /^(rocksdb|btree|lsm|values|migrating|corrupt-logs\..*|outdated-.*)$/;
/** The folder belongs to another user, or its file system has no modes. */
const unchangeable = ['EPERM', 'ENOTSUP', 'ENOSYS', 'EROFS'];

/**
 * Denies other users access to existing data, which a copy or an older release may have left readable. The data directory itself
 * keeps its mode, because it may be a mount point or hold other files.
 */
export async function makeDataPrivate(path: string): Promise<void> {
  for (const entry of await readdir(path, { withFileTypes: true })) {
    if (!entry.isDirectory() || !dataFolder.test(entry.name)) continue;
    const folder = join(path, entry.name);
    const { mode } = await stat(folder);
    if ((mode & 0o077) === 0) continue;
    await chmod(folder, mode & 0o7700).catch((error: NodeJS.ErrnoException) => {
      if (!unchangeable.includes(error.code ?? '')) throw error;
    });
  }
}
