import { open, readdir } from 'node:fs/promises';
import { join } from 'node:path';

/** Reads every file below `directory`. Skips the files that a running server deletes in the meantime. */
export async function loadIntoPageCache(directory: string): Promise<void> {
  const buffer = Buffer.allocUnsafe(2 ** 20);
  for (const entry of await readdir(directory, { recursive: true, withFileTypes: true })) {
    if (!entry.isFile()) continue;
    try {
      await using file = await open(join(entry.parentPath, entry.name));
      while ((await file.read(buffer)).bytesRead > 0);
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'ENOENT') throw error;
    }
  }
}
