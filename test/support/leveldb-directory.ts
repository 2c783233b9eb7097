/** Writes LevelDB databases as releases before 0.4.0 did, for tests of the migration. */

import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';

export type Level = ClassicLevel<Uint8Array, Uint8Array>;

export const tableBytes: number = 8 * 2 ** 20;

/** Opens or creates the database of the data directory `path`, and closes it afterward. */
export async function withLevelDb<Result>(
  path: string,
  use: (level: Level) => Promise<Result>,
  writeBufferSize: number = 2 * tableBytes,
): Promise<Result> {
  const options = { keyEncoding: 'view', valueEncoding: 'view', maxFileSize: tableBytes, writeBufferSize };
  await using level: Level = new ClassicLevel(join(path, 'lsm'), options);
  await level.open();
  return await use(level);
}
