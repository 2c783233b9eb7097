/**
 * Switches a data directory to RocksDB. A directory uses RocksDB if it has a `rocksdb` folder, so one rename commits a migration.
 *
 * Releases before 0.4.0 don't know that folder, and would start with an empty or outdated store. Two things stop them:
 * - The placeholder is a LevelDB database in `lsm` that holds only a storage format, which those releases reject.
 * - The fence is a file named `btree`, which they take for the other engine's data. It exists until the placeholder is complete,
 *   because a folder can't be replaced atomically.
 */

import { statSync } from 'node:fs';
import { mkdir, rename, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { pathExists, syncDirectory, syncTree } from '../data-directory/directories.ts';
import { lockDirectory } from '../data-directory/directory-lock.ts';
import { corruptError, engineError } from '../engines/engine-failure.ts';
import { putEntry } from './raw-identity.ts';

/** Only the placeholder stores this format. */
const rocksDbFormat = 12;
const fenceName = 'btree';
const noteName = 'lsm/PLACEHOLDER';
const note = 'The data is in ../rocksdb. This folder keeps releases before 0.4.0 from starting without it.\n';

/** Returns the folder in which a migration builds its copy. */
export function stagingPathOf(path: string): string {
  return join(path, 'migrating');
}

export function usesRocksDb(path: string): boolean {
  return pathExists(join(path, 'rocksdb'));
}

/** Call `finishSwitch` first. */
export function usesLevelDb(path: string): boolean {
  return pathExists(join(path, 'lsm')) && !usesRocksDb(path) && !pathExists(join(path, 'btree'));
}

/** Makes the staged copy the directory's store. The caller must hold the directory's lock. */
export async function commitStagedCopy(path: string): Promise<void> {
  await createFence(path);
  await rename(join(stagingPathOf(path), 'rocksdb'), join(path, 'rocksdb'));
}

/** Makes a new directory use RocksDB, or restores a deleted placeholder. Rejects with EngineError. */
export async function createRocksDirectory(path: string): Promise<void> {
  await withLock(path, async () => {
    if (pathExists(join(path, 'lsm'))) return;
    await createFence(path);
    await mkdir(join(path, 'rocksdb'), { recursive: true });
    await cleanUp(path);
  });
}

/** Completes a switch that was committed, and undoes one that wasn't. Rejects with EngineError. */
export async function finishSwitch(path: string): Promise<void> {
  if (hasFence(path) || pathExists(stagingPathOf(path))) await withLock(path, () => cleanUp(path));
  if (pathExists(join(path, noteName)) && !usesRocksDb(path))
    throw corruptError(path, 'its rocksdb folder is missing');
}

async function cleanUp(path: string): Promise<void> {
  if (hasFence(path)) {
    if (usesRocksDb(path)) await replaceLevelDb(path);
    await rm(join(path, fenceName));
    await syncDirectory(path);
  }
  await rm(stagingPathOf(path), { recursive: true, force: true });
}

async function replaceLevelDb(path: string): Promise<void> {
  // The commit must be durable before anything is deleted.
  await syncDirectory(path);
  for (const name of ['values', 'lsm']) await rm(join(path, name), { recursive: true, force: true });
  const { key, value } = putEntry('format', rocksDbFormat);
  const placeholder = new ClassicLevel<Uint8Array, Uint8Array>(join(path, 'lsm'), {
    keyEncoding: 'view',
    valueEncoding: 'view',
  });
  await placeholder.open();
  await placeholder.put(key, value).finally(() => placeholder.close());
  await writeFile(join(path, noteName), note);
  await syncTree(placeholder.location);
  await syncDirectory(path);
}

async function createFence(path: string): Promise<void> {
  await writeFile(join(path, fenceName), '');
  await syncDirectory(path);
}

function hasFence(path: string): boolean {
  const fence = join(path, fenceName);
  return pathExists(fence) && statSync(fence).isFile();
}

async function withLock(path: string, change: () => Promise<void>): Promise<void> {
  const lock = await lockDirectory(path);
  try {
    await change();
  } catch (cause) {
    throw engineError(cause, 'setting up RocksDB in', path);
  } finally {
    await lock.release();
  }
}
