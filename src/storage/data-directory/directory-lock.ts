/**
 * Restricts a data directory to one process. The kernel releases a POSIX record lock no matter how the
 * process exits, so a kill -9 leaves no stale lock. Node can't take such a lock, but LevelDB does, so both
 * engines lock by opening an empty LevelDB database.
 */

import { access, constants, mkdir, readFile, rm, symlink, writeFile } from 'node:fs/promises';
import { join, resolve } from 'node:path';
import { ClassicLevel } from 'classic-level';
import { EngineError } from '../engine.ts';
import { engineError } from '../engines/engine-failure.ts';
import { makeDirectory } from './make-directory.ts';
import { makeDataPrivate } from './private-folders.ts';

export interface DirectoryLock {
  release(): Promise<void>;
}

/** Locks `path`, or throws EngineError `locked` with the holder's process ID if it is known. */
export async function lockDirectory(path: string): Promise<DirectoryLock> {
  const folder = join(path, 'lock');
  const holderFile = join(path, 'lock-holder');
  try {
    makeDirectory(path);
    await makeDataPrivate(path);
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
    throw await lockError(cause, path, 'Stop that process, or give this node its own data directory');
  }
}

/** Like `lockDirectory`, but changes nothing in `path`. The lock's database is in `scratch`, and only links to the lock file. */
export async function lockUnchanged(path: string, scratch: string): Promise<DirectoryLock> {
  const file = resolve(path, 'lock', 'LOCK');
  const isLockable = await access(file, constants.W_OK).then(
    () => true,
    // The file is missing or can't be locked, as on a read-only mount.
    () => false,
  );
  try {
    await mkdir(scratch);
    if (isLockable) await symlink(file, join(scratch, 'LOCK'));
    const lock = await openLevel(scratch);
    return { release: () => lock.close().then(() => rm(scratch, { recursive: true })) };
  } catch (cause) {
    throw await lockError(cause, path, 'Stop that process first');
  }
}

async function lockError(cause: unknown, path: string, advice: string): Promise<EngineError> {
  const error = engineError(cause, 'locking', path);
  if (error.code !== 'locked') return error;
  const pid = (await readFile(join(path, 'lock-holder'), 'utf8').catch(() => '')).trim();
  const holder = /^\d+$/.test(pid) ? `process ${pid}` : 'another process';
  return new EngineError('locked', `the data directory ${path} is in use by ${holder}. ${advice}`, { cause });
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
