import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';

/** Returns the disk space that a directory occupies, without the files that a compaction deletes concurrently. */
export function diskBytes(directory: string): number {
  return readdirSync(directory, { recursive: true, encoding: 'utf8' })
    .map((path) => statSync(join(directory, path), { throwIfNoEntry: false })?.blocks ?? 0)
    .reduce((sum, blocks) => sum + 512 * blocks, 0);
}
