import { statfs } from 'node:fs/promises';

/** The capacity of a data directory's file system, in bytes. */
export interface Space {
  /** The space available to this process. */
  readonly free: number;
  readonly size: number;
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
    try {
      const { bavail, blocks, bsize } = await statfs(this.#path);
      this.#last = { free: bavail * bsize, size: blocks * bsize };
    } catch {
      // A stale value would hide the fact that the directory is gone.
      this.#last = undefined;
    } finally {
      this.#isLooking = false;
    }
  }
}
