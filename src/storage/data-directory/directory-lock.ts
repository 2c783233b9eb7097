/**
 * Allows one process per data directory. The lock is a POSIX record lock, which the kernel releases however the process dies. So
 * nothing has to be cleaned up after a kill -9, and no process id has to be guessed. Node cannot take such a lock, but LevelDB
 * takes one on everything it opens. Therefore an empty LevelDB beside the data is the lock, for both engines.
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

/** Takes the lock of `path`, or throws EngineError `locked` with the path and, if it is known, the process id of the holder. */
export async function lockDirectory(path: string): Promise<DirectoryLock> {
  const folder = join(path, 'lock');
  const holderFile = join(path, 'lock-holder');
  try {
    makeDirectory(path);
    const lock = await takeLock(folder);
    // Only used for the message below. This file never decides whether the lock is held.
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
      `the data directory ${path} is in use by ${holder}. Stop it, or give this node a data directory of its own`,
      { cause },
    );
  }
}

async function takeLock(folder: string): Promise<ClassicLevel> {
  try {
    return await openLevel(folder);
  } catch (error) {
    if (engineError(error, '', '').code === 'locked') throw error;
    // It holds no data, so if anything is wrong with it, a new one is as good. destroy() takes the same lock while it deletes.
    await ClassicLevel.destroy(folder);
    return openLevel(folder);
  }
}

async function openLevel(folder: string): Promise<ClassicLevel> {
  const level = new ClassicLevel(folder);
  await level.open();
  return level;
}
