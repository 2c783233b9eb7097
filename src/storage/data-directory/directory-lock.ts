/**
 * Restricts a data directory to one process. The kernel releases a POSIX record lock no matter how the
 * process exits, so a kill -9 leaves no stale lock. Node can't take such a lock, but LevelDB does, so both
 * engines lock by opening an empty LevelDB database.
 */

import { readFile, rm, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { EngineError } from '../engine.ts';
import { engineError } from '../engines/engine-failure.ts';
import { makeDirectory } from './make-directory.ts';

export interface DirectoryLock {
  release(): Promise<void>;
}

/** Locks `path`, or throws EngineError `locked` with the holder's process ID if it is known. */
export async function lockDirectory(path: string): Promise<DirectoryLock> {
  const folder = join(path, 'lock');
  const holderFile = join(path, 'lock-holder');
  try {
    makeDirectory(path);
    const lock = await takeLock(folder);
    // This file is only for the error message below. It plays no part in locking.
    await writeFile(holderFile, `${process.pid}\n`);
    return {
      async release() {
        await rm(holderFile, { force: true });
        await lock.close();
      },
    };
  } catch (cause) {
    const error = engineError(cause, 'locking', path);
    if (error.code !== 'locked') throw error;
    const pid = (await readFile(holderFile, 'utf8').catch(() => '')).trim();
    const holder = /^\d+$/.test(pid) ? `process ${pid}` : 'another process';
    throw new EngineError(
      'locked',
      `the data directory ${path} is in use by ${holder}. Stop that process, or give this node its own data directory`,
      { cause },
    );
  }
}

/** Returns true if a process has locked `path`. An unreadable lock counts as free. */
export async function isDirectoryLocked(path: string): Promise<boolean> {
  const level = new ClassicLevel(join(path, 'lock'), { createIfMissing: false });
  try {
    await level.open();
  } catch (error) {
    return engineError(error, '', '').code === 'locked';
  }
  await level.close();
  return false;
}

async function takeLock(folder: string): Promise<ClassicLevel> {
  try {
    return await openLevel(folder);
  } catch (error) {
    if (engineError(error, '', '').code === 'locked') throw error;
    // The lock database holds no data, so it's safe to recreate. destroy() acquires the lock first, so it can't delete a database
    // that another process is using.
    await ClassicLevel.destroy(folder);
    return openLevel(folder);
  }
}

async function openLevel(folder: string): Promise<ClassicLevel> {
  const level = new ClassicLevel(folder);
  await level.open();
  return level;
}
