/** The folder of a development cluster: where its data are, and what it was made with. */

import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { makeDirectory } from '../../storage/data-directory/make-directory.ts';
import { expandHome } from '../home-path.ts';
import { UsageError } from '../output/terminal.ts';
import { isDevNode, NODES_MAX, numberOf } from './port-plan.ts';

const folderDefault = './.kindred/dev';

/** What a folder was made with. Other nodes or another engine would not find the data in it. */
interface Made {
  readonly nodes: number;
  readonly engine: string;
  /** Whether the cluster uses TLS. Undefined keeps the setting of the previous start. */
  readonly secure?: boolean | undefined;
}

/** The data folder cannot be used: the disk's business, not the command line's. */
export class FolderError extends Error {
  override readonly name = 'FolderError';
}

export class DataFolder {
  readonly path: string;
  readonly #made: Made;

  private constructor(path: string, made: Made) {
    this.path = path;
    this.#made = made;
  }

  /** The folder of `--data`. Throws UsageError if it was made with other settings, and FolderError if it cannot be used. */
  static open(data: string | undefined, made: Made): DataFolder {
    const path = resolve(expandHome(data ?? folderDefault));
    try {
      if (existsSync(fileIn(path))) {
        const found = JSON.parse(readFileSync(fileIn(path), 'utf8')) as Partial<Made>;
        if (found.nodes !== made.nodes || found.engine !== made.engine) {
          throw new UsageError(
            `${path} holds a cluster of ${found.nodes} nodes with engine ${found.engine}, but --nodes is ${made.nodes} and --engine ${made.engine}: ` +
              `use --nodes ${found.nodes} --engine ${found.engine} (the values at creation, even if the members changed later), or --data with another folder, or --ephemeral, or delete ${path}`,
          );
        }
        const updated = { ...found, ...made, secure: made.secure ?? found.secure };
        const folder = new DataFolder(path, updated);
        if (updated.secure !== found.secure) folder.#write(updated);
        return folder;
      }
      makeDirectory(path);
      const folder = new DataFolder(path, made);
      folder.#write(made);
      return folder;
    } catch (error) {
      if (error instanceof UsageError) throw error;
      throw folderError(path, error as NodeJS.ErrnoException);
    }
  }

  /**
   * A folder that is removed with this process. Its name holds the process id, so that what a killed process left behind can be
   * recognised.
   */
  static openEphemeral(made: Made): DataFolder {
    const base = tmpdir();
    try {
      for (const name of readdirSync(base)) {
        const pid = /^kindred-dev-(\d+)-[A-Za-z0-9]{6}$/.exec(name)?.[1];
        if (pid === undefined || isAlive(Number(pid))) continue;
        // A folder of another user is left for that user to remove.
        try {
          rmSync(join(base, name), { recursive: true, force: true });
        } catch (error) {
          if (!['EACCES', 'EPERM'].includes((error as NodeJS.ErrnoException).code ?? '')) throw error;
        }
      }
      return new DataFolder(mkdtempSync(join(base, `kindred-dev-${process.pid}-`)), made);
    } catch (error) {
      throw folderError(base, error as NodeJS.ErrnoException);
    }
  }

  get isSecure(): boolean {
    return this.#made.secure === true;
  }

  /** The ids of all nodes that have a directory here, including former members. */
  get nodeIds(): readonly string[] {
    return readdirSync(this.path).filter(isDevNode);
  }

  /** Creates the directory of a new node, and returns its id. Ids are never reused, because the cluster rejects removed nodes. */
  createNode(taken: readonly string[]): string {
    const id = `n${Math.max(this.#made.nodes, ...[...taken.filter(isDevNode), ...this.nodeIds].map(numberOf)) + 1}`;
    if (!isDevNode(id))
      throw new UsageError(`this cluster has used all ${NODES_MAX} node ids that have ports`);
    makeDirectory(join(this.path, id));
    return id;
  }

  #write(made: Made): void {
    writeFileSync(fileIn(this.path), `${JSON.stringify(made)}\n`);
  }
}

function fileIn(folder: string): string {
  return join(folder, 'cluster.json');
}

function folderError(folder: string, error: NodeJS.ErrnoException): Error {
  const instead = 'give another with --data DIRECTORY, or --ephemeral';
  if (error.code === 'EEXIST' || error.code === 'ENOTDIR')
    return new UsageError(`${folder} is not a directory, or lies in a file: ${instead}`, { cause: error });
  if (error instanceof SyntaxError)
    return new FolderError(`${fileIn(folder)} is damaged: delete ${folder}, or ${instead}`, {
      cause: error,
    });
  const what =
    error.code === 'ENOSPC'
      ? 'the disk is full: make room'
      : error.code === 'EROFS' || error.code === 'EACCES' || error.code === 'EPERM'
        ? 'this user may not write there (owner, mode, read-only mount)'
        : error.message;
  return new FolderError(`${folder} cannot be used for data: ${what}, or ${instead}`, { cause: error });
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    // EPERM: it lives, and belongs to somebody else.
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}
