/** Stores a repository's objects as files, on a local disk or a network share. */

import { randomUUID } from 'node:crypto';
import { mkdir, readdir, readFile, rename, rm, rmdir, stat, writeFile } from 'node:fs/promises';
import { constants } from 'node:os';
import { dirname, join, resolve } from 'node:path';
import { Backoff } from '../../env/backoff.ts';
import { syncDirectoryIfSupported } from '../../storage/data-directory/directories.ts';
import { CommandError } from '../../toolkit/output/terminal.ts';
import { withRetries } from '../../toolkit/retry.ts';
import { type MountTables, missingMount } from './mount-table.ts';
import { type ListedObject, type ObjectStore, type RepositoryEnv, UnreadableObject } from './object-store.ts';

export interface FolderOptions {
  readonly folder: string;
  /** Once it is aborted, a failed operation is no longer retried. */
  readonly signal: AbortSignal;
  /** The default is the system's tables. */
  readonly mountTables?: MountTables;
}

/** A share reports these while it reconnects, or while a virus scanner has a file open. */
const transientCodes = ['EAGAIN', 'EBUSY', 'ESTALE', 'ETIMEDOUT', 'EHOSTDOWN', 'EHOSTUNREACH', 'ECONNRESET'];
const attemptsMax = 8;
const backoff = { msMin: 200, msMax: 10_000 };

export class FolderStore implements ObjectStore {
  readonly #env: RepositoryEnv;
  readonly #options: FolderOptions;
  readonly #root: string;
  /**
   * The top-level folders in which this store has seen objects. Pruning never removes them, so if one is gone, the repository has
   * vanished. The root can't show that, because it may be the mount point.
   */
  readonly #knownFolders = new Set<string>();

  constructor(env: RepositoryEnv, options: FolderOptions) {
    this.#env = env;
    this.#options = options;
    this.#root = resolve(options.folder);
  }

  put(name: string, bytes: Uint8Array): Promise<void> {
    return this.#attempt('write to', async () => {
      await this.#requirePresence();
      await writeDurably(join(this.#root, name), bytes);
      this.#remember(name);
    });
  }

  get(name: string): Promise<Uint8Array | undefined> {
    const path = join(this.#root, name);
    return this.#attempt('read', async () => {
      try {
        return await readFile(path);
      } catch (cause) {
        await this.#requirePresence();
        const { code, message } = describe(cause);
        if (code === 'ENOENT') return undefined;
        if (!['EIO', 'EACCES', 'EPERM', 'EISDIR'].includes(code)) throw cause;
        // If the folder fails too, the problem isn't this file.
        await readdir(dirname(path));
        throw new UnreadableObject(`cannot read ${path}: ${message}${adviceFor(code)}`, { cause });
      }
    });
  }

  list(folder: string): Promise<ListedObject[]> {
    return this.#attempt('list', async () => {
      const objects = await this.#objectsIn(folder);
      for (const { name } of objects) this.#remember(name);
      // Check afterward, because a share that vanishes during the listing cuts it off.
      await this.#requirePresence();
      return objects;
    });
  }

  delete(name: string): Promise<void> {
    const path = join(this.#root, name);
    return this.#attempt('delete from', async () => {
      await rm(path, { force: true });
      // A manifest must not reappear after a power loss, when its data may be gone.
      await syncDirectoryIfSupported(dirname(path)).catch(ignoring('ENOENT'));
      // An SMB server may refuse to remove a folder while another client has it open.
      if (name.split('/').length > 2)
        await rmdir(dirname(path)).catch(
          ignoring('ENOENT', 'ENOTEMPTY', 'EEXIST', 'EBUSY', 'EACCES', 'EPERM'),
        );
      await this.#requirePresence();
    });
  }

  /** A recursive readdir would fail if another process pruned a subfolder at the same time. */
  async #objectsIn(folder: string): Promise<ListedObject[]> {
    const entries = await readdir(join(this.#root, folder), { withFileTypes: true }).catch(
      ignoring('ENOENT'),
    );
    const lists = (entries ?? []).map(async (entry) => {
      const name = folder + entry.name;
      if (entry.isDirectory()) return await this.#objectsIn(`${name}/`);
      const file = await stat(join(this.#root, name)).catch(ignoring('ENOENT'));
      return file === undefined ? [] : [{ name, bytes: file.size }];
    });
    return (await Promise.all(lists)).flat();
  }

  #remember(name: string): void {
    if (name.includes('/')) this.#knownFolders.add(name.slice(0, name.indexOf('/')));
  }

  /** Throws CommandError if the repository has vanished, or would be created under a mount point that isn't mounted. */
  async #requirePresence(): Promise<void> {
    const { folder, mountTables } = this.#options;
    for (const known of this.#knownFolders)
      if ((await stat(join(this.#root, known)).catch(ignoring('ENOENT'))) === undefined)
        throw new CommandError(
          `the repository ${folder} has vanished. Check that its disk or share is mounted. If you deleted it on purpose, restart the command`,
        );
    const mount = this.#knownFolders.size === 0 ? await missingMount(this.#root, mountTables) : undefined;
    if (mount !== undefined) throw new CommandError(`the repository ${folder} ${mount}`);
  }

  /** Retries transient file system errors, and converts the others. Every operation is idempotent. */
  async #attempt<Result>(verb: string, work: () => Promise<Result>): Promise<Result> {
    const { folder, signal } = this.#options;
    const delays = new Backoff(this.#env, backoff);
    return await withRetries(attemptsMax, work, async (error) => {
      if (error instanceof CommandError || !transientCodes.includes(describe(error).code) || signal.aborted)
        return false;
      await delays.wait(this.#env.timers, signal);
      return true;
    }).catch((cause) => {
      if (cause instanceof CommandError) throw cause;
      const { code, message } = describe(cause);
      throw new CommandError(`cannot ${verb} the repository ${folder}: ${message}${adviceFor(code)}`, {
        cause,
      });
    });
  }
}

async function writeDurably(path: string, bytes: Uint8Array): Promise<void> {
  const folder = dirname(path);
  const firstCreated = await mkdir(folder, { recursive: true });
  // If the process is killed, this file is pruned with its chain.
  const partial = join(folder, `${randomUUID()}.partial`);
  try {
    await writeFile(partial, bytes, { flush: true });
    await rename(partial, path);
  } finally {
    await rm(partial, { force: true });
  }
  const top = firstCreated === undefined ? folder : dirname(firstCreated);
  for (let at = folder; at !== top && at !== dirname(at); at = dirname(at))
    await syncDirectoryIfSupported(at);
  await syncDirectoryIfSupported(top);
}

function ignoring(...codes: readonly string[]): (error: NodeJS.ErrnoException) => undefined {
  return (error) => {
    if (!codes.includes(error.code ?? '')) throw error;
  };
}

/** Node.js has no names for some errors of shares, such as ESTALE and EDQUOT. */
function describe(error: unknown): { readonly code: string; readonly message: string } {
  const { code = '', errno = 0, message } = error as NodeJS.ErrnoException;
  const [name] = Object.entries(constants.errno).find(([, number]) => number === -errno) ?? [];
  if (name === undefined || !/^unknown/i.test(code)) return { code, message };
  return { code: name, message: `${name}: ${message}` };
}

function adviceFor(code: string): string {
  if (code === 'ENOSPC' || code === 'EDQUOT') return '. Add space, or keep fewer backups with --keep';
  if (code === 'EACCES' || code === 'EPERM')
    return '. Check the owner and permissions of its files and folders';
  if (code === 'EROFS') return '. Check the mount options, and ReadWritePaths if systemd runs the command';
  return code === 'EIO' || transientCodes.includes(code)
    ? '. Check the disk or the connection to the share'
    : '';
}
