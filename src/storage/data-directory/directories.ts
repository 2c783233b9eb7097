/** File system operations on the directories of a store. */

import { open, readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';

/** The sum of the sizes of the files directly in `folder`. Files that disappear meanwhile (compaction) do not count. */
export async function directorySizeBytes(folder: string): Promise<number> {
  let bytes = 0;
  for (const name of await readdir(folder)) {
    const file = await stat(join(folder, name)).catch(() => undefined);
    if (file?.isFile()) bytes += file.size;
  }
  return bytes;
}

/** Makes the names in a directory survive a power failure. */
export async function syncDirectory(path: string): Promise<void> {
  const handle = await open(path, 'r');
  await handle.sync().finally(() => handle.close());
}
