/** Reads a file of a store that isn't open, for the startup checks and for a salvage. */

import { closeSync, fstatSync, openSync, readSync } from 'node:fs';

export interface ReadOptions {
  /** Reads a bad sector as zeros instead of throwing, so that the checksums decide what is lost. */
  readonly skipsBadSectors?: boolean;
}

const pageBytes = 4_096;

/** All methods throw file system errors. */
export class ReadOnlyFile {
  readonly size: number;
  readonly #descriptor: number;
  readonly #options: ReadOptions;

  constructor(path: string, options: ReadOptions = {}) {
    this.#descriptor = openSync(path, 'r');
    this.#options = options;
    this.size = fstatSync(this.#descriptor).size;
  }

  /** Returns only the bytes that are within the file. */
  read(offset: number, length: number): Buffer {
    const bytes = Buffer.alloc(offset < 0 ? 0 : Math.max(0, Math.min(length, this.size - offset)));
    for (let filled = 0, isCareful = false; filled < bytes.length; ) {
      const left = bytes.length - filled;
      const wanted = isCareful ? Math.min(left, pageBytes - ((offset + filled) % pageBytes)) : left;
      try {
        const count = readSync(this.#descriptor, bytes, filled, wanted, offset + filled);
        if (count === 0) return bytes.subarray(0, filled);
        filled += count;
      } catch (error) {
        if (this.#options.skipsBadSectors !== true || (error as NodeJS.ErrnoException).code !== 'EIO')
          throw error;
        if (isCareful) filled += wanted;
        isCareful = true;
      }
    }
    return bytes;
  }

  close(): void {
    closeSync(this.#descriptor);
  }
}

/** Returns no bytes if the file doesn't exist. */
export function readPart(path: string, options?: ReadOptions, offset = 0, length?: number): Buffer {
  let file: ReadOnlyFile | undefined;
  try {
    file = new ReadOnlyFile(path, options);
    return file.read(offset, length ?? file.size);
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOENT') return Buffer.alloc(0);
    throw error;
  } finally {
    file?.close();
  }
}
