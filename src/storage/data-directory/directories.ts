import { accessSync } from 'node:fs';
import { open, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { engineError } from '../engines/engine-failure.ts';

/**
 * Unlike `existsSync`, this throws EngineError if the disk fails, so that a disk error is never mistaken for
 * missing data.
 */
export function pathExists(path: string): boolean {
  try {
    accessSync(path);
    return true;
  } catch (cause) {
    const { code } = cause as NodeJS.ErrnoException;
    if (code === 'ENOENT' || code === 'ENOTDIR') return false;
    throw engineError(cause, 'looking for', path);
  }
}

/** Returns the total size of the files directly in `folder`, skipping any that compaction deletes concurrently. */
export async function directorySizeBytes(folder: string): Promise<number> {
  let bytes = 0;
  for (const name of await readdir(folder)) {
    const file = await stat(join(folder, name)).catch(() => undefined);
    if (file?.isFile()) bytes += file.size;
  }
  return bytes;
}

/** Windows can't fsync a directory, and it can fsync a file only if the file is open for writing. */
const isWindows = (): boolean => process.platform === 'win32';

/** Fsyncs a directory so that its entries survive a power failure. On Windows, it relies on the file system's journal, as RocksDB does. */
export async function syncDirectory(path: string): Promise<void> {
  if (!isWindows()) await sync(path, 'r');
}

export function syncFile(path: string): Promise<void> {
  return sync(path, isWindows() ? 'r+' : 'r');
}

async function sync(path: string, flags: 'r' | 'r+'): Promise<void> {
  const handle = await open(path, flags);
  await handle.sync().finally(() => handle.close());
}

/**
 * Like `syncDirectory`, but accepts a file system that can't fsync directories, such as some SMB shares. This is for
 * backups and exports. A node's data directory must not use it.
 */
export async function syncDirectoryIfSupported(path: string): Promise<void> {
  if (isWindows()) return;
  const handle = await open(path, 'r');
  try {
    await handle.sync();
  } catch (error) {
    // Shares report the missing support with any of these codes, even ENOENT for a directory that is open.
    const { code = '' } = error as NodeJS.ErrnoException;
    if (!['EINVAL', 'ENOTSUP', 'ENOSYS', 'ENOTTY', 'ENOENT'].includes(code)) throw error;
  } finally {
    await handle.close();
  }
}

/** Fsyncs a directory and everything in it. */
export async function syncTree(path: string): Promise<void> {
  await syncDirectory(path);
  for (const entry of await readdir(path, { recursive: true, withFileTypes: true })) {
    const child = join(entry.parentPath, entry.name);
    await (entry.isDirectory() ? syncDirectory(child) : syncFile(child));
  }
}
