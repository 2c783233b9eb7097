/**
 * Repairs a database that was last opened by release 0.3.0 or earlier, which didn't work around google/leveldb#320.
 *
 * LevelDB starts a new manifest whenever it opens a database, and names it in `CURRENT`. A repaired database keeps a copy of that
 * file, which earlier releases don't update. The repair therefore runs once per upgrade, and runs again after a rollback.
 */

import { readFile, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { ClassicLevel } from 'classic-level';
import { mapKeyOf } from '../../../core/bytes.ts';
import { pathExists } from '../../data-directory/directories.ts';
import type { EngineOperation, StaleReadRepair } from '../../engine.ts';
import { engineError } from '../engine-failure.ts';
import type { LevelDbFiles } from './leveldb-check.ts';
import { operationsIn } from './leveldb-recovery.ts';
import { findMisorderedKeys } from './misordered-keys.ts';

const markerName = 'REPAIRED';

/**
 * Returns the writes that repair the database, or `undefined` if it needs no repair. Call this before opening the database, because
 * LevelDB starts compacting immediately.
 */
export async function planRepair(
  folder: string,
  { tables, logs }: LevelDbFiles,
): Promise<readonly EngineOperation[] | undefined> {
  const textOf = async (name: string): Promise<string | undefined> =>
    pathExists(join(folder, name)) ? await readFile(join(folder, name), 'latin1') : undefined;
  if (tables.length === 0 || (await textOf(markerName)) === (await textOf('CURRENT'))) return undefined;
  const rewrites = await findMisorderedKeys(folder, tables);
  // A write in a log is newer than every table, so it already hides the misordered versions.
  for (const batch of logs.flatMap(({ batches }) => batches))
    for (const [key] of operationsIn(batch)) rewrites.delete(mapKeyOf(key));
  return [...rewrites.values()];
}

/** Applies the result of `planRepair` to the open database. */
export async function applyRepair(
  level: ClassicLevel<Uint8Array, Uint8Array>,
  rewrites: readonly EngineOperation[] | undefined,
): Promise<StaleReadRepair | undefined> {
  if (rewrites === undefined) {
    await markRepaired(level.location);
    return undefined;
  }
  const batch = level.batch();
  for (const rewrite of rewrites) {
    if (rewrite.kind === 'put') batch.put(rewrite.key, rewrite.value);
    else batch.del(rewrite.key);
  }
  await batch.write({ sync: true });
  return { keys: rewrites.length, finish: () => markRepaired(level.location) };
}

/** The marker needs no fsync. If it is lost, the next start merely repeats the repair. */
async function markRepaired(folder: string): Promise<void> {
  try {
    await writeFile(join(folder, markerName), await readFile(join(folder, 'CURRENT')));
  } catch (cause) {
    throw engineError(cause, 'writing to', folder);
  }
}
