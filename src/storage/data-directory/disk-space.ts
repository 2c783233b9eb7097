/** How much room the file system of a data directory has. */

import { statfs } from 'node:fs/promises';

/** In bytes. */
export interface Space {
  /** What this process may still write. */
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

  /** The result of the last check. Starts a new check for the next caller, so a disk that hangs delays nobody. */
  get last(): Space | undefined {
    void this.#look();
    return this.#last;
  }

  async #look(): Promise<void> {
    if (this.#isLooking) return;
    this.#isLooking = true;
    try {
      const { bavail, blocks, bsize } = await statfs(this.#path);
      this.#last = { free: bavail * bsize, size: blocks * bsize };
    } catch {
      // An old number would hide that the directory is gone.
      this.#last = undefined;
    } finally {
      this.#isLooking = false;
    }
  }
}
