import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { makeDirectory } from '../storage/data-directory/make-directory.ts';
import { foundersOf, foundingRegionOf, isDevNode, NODES_MAX, numberOf } from '../supervisor/port-plan.ts';
import { expandHome } from '../toolkit/home-path.ts';
import { UsageError } from '../toolkit/output/terminal.ts';

const folderDefault = './.kindred/dev';

/** The settings that the directory was created with. A cluster with a different node count or engine would not find the data. */
interface Made {
  /** The number of founding nodes in each region, or in total if there are no regions. */
  readonly nodes: number;
  readonly engine: string;
  /** True if the cluster uses TLS. If undefined, the setting from the previous run is used. */
  readonly secure?: boolean | undefined;
  readonly regions?: readonly string[] | undefined;
  /** The round-trip time between the regions. If undefined, the setting from the previous run is used. */
  readonly delayMs?: number | undefined;
  /** The regions of the nodes that were added later, by ID. */
  readonly added?: Readonly<Record<string, string>> | undefined;
}

/** The data directory is unusable because of a storage problem, not a usage error. */
export class FolderError extends Error {
  override readonly name = 'FolderError';
}

export class DataFolder {
  readonly path: string;
  #made: Made;

  private constructor(path: string, made: Made) {
    this.path = path;
    this.#made = made;
  }

  /** Returns the regions that the directory was created with, if any. Throws FolderError if the directory is unusable. */
  static regionsIn(data: string | undefined): readonly string[] | undefined {
    const path = pathOf(data);
    try {
      return readMade(path)?.regions;
    } catch (error) {
      throw folderError(path, error as NodeJS.ErrnoException);
    }
  }

  /** Throws UsageError if the directory was created with different settings, and FolderError if it is unusable. */
  static open(data: string | undefined, made: Made): DataFolder {
    const path = pathOf(data);
    try {
      const found = readMade(path);
      if (found !== undefined) {
        if (found.regions?.join() !== made.regions?.join()) {
          const held =
            found.regions === undefined ? 'without regions' : `with the regions ${found.regions.join()}`;
          throw new UsageError(
            `${path} holds a cluster ${held}, but --regions is ${made.regions?.join()}: ` +
              `omit --regions, choose another directory with --data, use --ephemeral, or delete ${path}`,
          );
        }
        if (found.nodes !== made.nodes || found.engine !== made.engine) {
          throw new UsageError(
            `${path} holds a cluster of ${found.nodes} nodes${found.regions === undefined ? '' : ' per region'} with engine ${found.engine}, but --nodes is ${made.nodes} and --engine is ${made.engine}: ` +
              `use --nodes ${found.nodes} --engine ${found.engine} (the values at creation, even if the members changed later), choose another directory with --data, use --ephemeral, or delete ${path}`,
          );
        }
        const updated = {
          ...found,
          ...made,
          secure: made.secure ?? found.secure,
          delayMs: made.delayMs ?? found.delayMs,
        };
        const folder = new DataFolder(path, updated);
        if (updated.secure !== found.secure || updated.delayMs !== found.delayMs) folder.#write(updated);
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
   * Creates a temporary directory. Its name includes the process ID, so that a later run can clean up if this process is killed.
   */
  static openEphemeral(made: Made): DataFolder {
    const base = tmpdir();
    try {
      for (const name of readdirSync(base)) {
        const pid = /^kindred-dev-(\d+)-[A-Za-z0-9]{6}$/.exec(name)?.[1];
        if (pid === undefined || isAlive(Number(pid))) continue;
        // Skip directories that belong to other users.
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

  get regions(): readonly string[] {
    return this.#made.regions ?? [];
  }

  get delayMs(): number {
    return this.#made.delayMs ?? 0;
  }

  regionOf(id: string): string | undefined {
    return this.#made.added?.[id] ?? foundingRegionOf(id, this.#made);
  }

  /** Records the region of a node that isn't a founding member. */
  setRegion(id: string, region: string): void {
    if (numberOf(id) <= foundersOf(this.#made) || this.regionOf(id) === region) return;
    this.#made = { ...this.#made, added: { ...this.#made.added, [id]: region } };
    this.#write(this.#made);
  }

  /** The IDs of all nodes that have a directory here, including former members. */
  get nodeIds(): readonly string[] {
    return readdirSync(this.path).filter(isDevNode);
  }

  /** Creates a new node's directory and returns its ID. IDs are never reused, because the cluster rejects removed nodes. */
  createNode(taken: readonly string[]): string {
    const id = `n${Math.max(foundersOf(this.#made), ...[...taken.filter(isDevNode), ...this.nodeIds].map(numberOf)) + 1}`;
    if (!isDevNode(id)) throw new UsageError(`this cluster has used all ${NODES_MAX} available node IDs`);
    makeDirectory(join(this.path, id));
    return id;
  }

  #write(made: Made): void {
    writeFileSync(fileIn(this.path), `${JSON.stringify(made)}\n`);
  }
}

function pathOf(data: string | undefined): string {
  return resolve(expandHome(data ?? folderDefault));
}

function readMade(folder: string): Partial<Made> | undefined {
  return existsSync(fileIn(folder)) ? JSON.parse(readFileSync(fileIn(folder), 'utf8')) : undefined;
}

function fileIn(folder: string): string {
  return join(folder, 'cluster.json');
}

function folderError(folder: string, error: NodeJS.ErrnoException): Error {
  const instead = 'use --data DIRECTORY or --ephemeral';
  if (error.code === 'EEXIST' || error.code === 'ENOTDIR')
    return new UsageError(`${folder} or one of its parents is not a directory: ${instead}`, { cause: error });
  if (error instanceof SyntaxError)
    return new FolderError(`${fileIn(folder)} is corrupt: delete ${folder}, or ${instead}`, {
      cause: error,
    });
  const what =
    error.code === 'ENOSPC'
      ? 'the disk is full: free up space'
      : error.code === 'EROFS' || error.code === 'EACCES' || error.code === 'EPERM'
        ? "this user can't write to it: check its owner, its mode and whether it is mounted read-only"
        : error.message;
  return new FolderError(`${folder} cannot be used for data: ${what}, or ${instead}`, { cause: error });
}

function isAlive(pid: number): boolean {
  try {
    process.kill(pid, 0);
    return true;
  } catch (error) {
    // EPERM means that the process exists but belongs to another user.
    return (error as NodeJS.ErrnoException).code === 'EPERM';
  }
}
