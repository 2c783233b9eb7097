/**
 * Keeps two runs of a command from corrupting each other's files, even if they run on different machines that share a volume.
 *
 * A lock can't do this, because a killed holder looks the same as a paused one. Instead, each run writes its files in a private
 * directory, and publishes them by renaming them. A new run removes the directories of earlier runs before it reads anything. That
 * fences those runs: if one of them wakes up, its next rename fails.
 */

import { randomBytes } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readdir, rename, rm, rmdir } from 'node:fs/promises';
import { join } from 'node:path';
import { syncDirectoryIfSupported } from '../storage/data-directory/directories.ts';
import { UsageError } from './output/terminal.ts';
import { withRetries } from './retry.ts';

/** Names sort in the order of the runs. The random part keeps a name from being reused, which would revive a fenced run. */
const namePattern = /^\.(.+)\.(\d{9})-[0-9a-f]{12}$/;
/** Removing a directory fails if its run adds a file at the same time. */
const removalsMax = 20;

/** Returns true if the directory entry is a work directory. */
export function isWorkDirectory(name: string): boolean {
  return namePattern.test(name);
}

export class WorkDirectory {
  /** The shared directory. */
  readonly parent: string;
  readonly path: string;

  private constructor(parent: string, name: string) {
    this.parent = parent;
    this.path = join(parent, name);
  }

  /**
   * Fences all earlier runs with the same `subject` in `parent`, and then calls `work`. Throws UsageError with the message
   * `takenOver` if a later run fences this one, and also if a file can't be written.
   */
  static async use<Result>(
    { parent, subject, takenOver }: Readonly<Record<'parent' | 'subject' | 'takenOver', string>>,
    work: (directory: WorkDirectory) => Promise<Result>,
  ): Promise<Result> {
    const runs = async (): Promise<readonly string[]> =>
      (await readdir(parent)).filter((name) => namePattern.exec(name)?.[1] === subject).sort();
    let own: WorkDirectory | undefined;
    try {
      const number = Number(namePattern.exec((await runs()).at(-1) ?? '')?.[2] ?? 0) + 1;
      const name = `.${subject}.${String(number).padStart(9, '0')}-${randomBytes(6).toString('hex')}`;
      await mkdir(join(parent, name));
      own = new WorkDirectory(parent, name);
      // List the runs again. Of two runs that start together, at least one now sees the other, and the later name wins.
      const found = await runs();
      if (found.at(-1) !== name) throw new UsageError(takenOver);
      for (const earlier of found.slice(0, -1)) await new WorkDirectory(parent, earlier).#remove();
      return await work(own);
    } catch (cause) {
      const { syscall, message } = cause as NodeJS.ErrnoException;
      if (syscall === undefined && !(cause instanceof UsageError)) throw cause;
      if (own !== undefined && !existsSync(own.path)) throw new UsageError(takenOver, { cause });
      throw syscall === undefined
        ? cause
        : new UsageError(`${parent} cannot be written: ${message}`, { cause });
    } finally {
      if (own !== undefined) await own.#remove();
    }
  }

  /** Moves a finished file into the shared directory, replacing any file with the same name. */
  async publish(name: string): Promise<void> {
    await rename(join(this.path, name), join(this.parent, name));
    await syncDirectoryIfSupported(this.parent);
  }

  /** Moves files of the shared directory into its subdirectory `folder`. Skips the files that don't exist. */
  async archive(names: readonly string[], folder: string): Promise<void> {
    // A direct rename would still succeed after this run has been fenced.
    await mkdir(join(this.path, folder));
    for (const name of names)
      if (existsSync(join(this.parent, name)))
        await rename(join(this.parent, name), join(this.path, folder, name));
    await this.#finishArchive(folder);
  }

  async #finishArchive(folder: string): Promise<void> {
    for (const name of await readdir(join(this.path, folder))) {
      await mkdir(join(this.parent, folder), { recursive: true });
      await rename(join(this.path, folder, name), join(this.parent, folder, name));
    }
    await rmdir(join(this.path, folder));
  }

  /** Deletes the unfinished files, but saves those that were being archived. Throws UsageError. */
  async #remove(): Promise<void> {
    const remove = async (): Promise<void> => {
      for (const entry of await readdir(this.path, { withFileTypes: true })) {
        if (entry.isDirectory()) await this.#finishArchive(entry.name);
        else await rm(join(this.path, entry.name), { force: true });
      }
      await rmdir(this.path);
    };
    const isGone = ({ code, path }: NodeJS.ErrnoException): boolean =>
      code === 'ENOENT' && path === this.path;
    await withRetries(removalsMax, remove, (error) => !isGone(error as Error)).catch((cause: Error) => {
      if (isGone(cause)) return;
      throw new UsageError(
        `${this.path} cannot be removed: ${cause.message}. If another command is using it, try again when that command has ended`,
        { cause },
      );
    });
  }
}
