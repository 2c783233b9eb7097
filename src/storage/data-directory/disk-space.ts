import { statfs } from 'node:fs/promises';

/** The capacity of a data directory's file system, in bytes. */
export interface Space {
  /** The space available to this process. */
  readonly free: number;
  readonly size: number;
}

/** Resolves with `undefined` if the space is unknown. Never rejects. */
export type MeasureSpace = () => Promise<Space | undefined>;

/** Resolves with `undefined` if the directory is gone, or if its file system reports no size. */
export async function measureSpace(path: string): Promise<Space | undefined> {
  try {
    const { bavail, blocks, bsize, frsize } = await statfs(path);
    // The counts are in units of `frsize`, which older versions of Node.js don't report. On virtiofs, `bsize` is 256 times as large.
    const unit = frsize || bsize;
    return blocks === 0 ? undefined : { free: bavail * unit, size: blocks * unit };
  } catch {
    return undefined;
  }
}

export class DiskSpace {
  readonly #path: string;
  #last: Space | undefined;
  #isLooking = false;

  constructor(path: string) {
    this.#path = path;
  }

  /** The cached result of the last check. Each access starts a background refresh, so a hung disk never blocks the caller. */
  get last(): Space | undefined {
    void this.poll();
    return this.#last;
  }

  /** Refreshes `last`, unless a refresh is already running. Never rejects. */
  async poll(): Promise<void> {
    if (this.#isLooking) return;
    this.#isLooking = true;
    this.#last = await measureSpace(this.#path);
    this.#isLooking = false;
  }
}
