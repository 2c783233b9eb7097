/** The file of the front log. */

import { constants, write, writeFileSync } from 'node:fs';
import { type FileHandle, open, readFile, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { pathExists, syncDirectory } from '../../data-directory/directories.ts';
import { pageBytes } from './log-pages.ts';

export interface LogFile {
  readonly path: string;
  /** Returns no bytes if the file doesn't exist. */
  read(): Promise<Buffer>;
  /** Replaces the file durably but not atomically, and opens it for `write`. */
  create(contents: Uint8Array): Promise<void>;
  /** Overwrites a part of the file, and resolves when that part is durable. */
  write(bytes: Uint8Array, position: number): Promise<void>;
  remove(): Promise<void>;
  close(): Promise<void>;
}

/** O_DSYNC saves a trip to the thread pool. On macOS, it doesn't flush the drive's cache, whereas Node.js's fdatasync does. */
const hasSyncedWrites = process.platform === 'linux';

export class DiskLogFile implements LogFile {
  readonly path: string;
  #handle: FileHandle | undefined;

  constructor(path: string) {
    this.path = path;
  }

  async read(): Promise<Buffer> {
    return pathExists(this.path) ? await readFile(this.path) : Buffer.alloc(0);
  }

  async create(contents: Uint8Array): Promise<void> {
    // A copy of the directory may share the old file through a hard link.
    await this.remove();
    const file = await open(this.path, 'wx');
    try {
      // After one large write, Linux would cache the file in large pages, which make every later sync slower. The small
      // writes block, because a trip to the thread pool for each one would slow down the start on a busy machine.
      for (let at = 0; at < contents.length; at += pageBytes)
        writeFileSync(file.fd, contents.subarray(at, at + pageBytes));
      await file.sync();
    } finally {
      await file.close();
    }
    await syncDirectory(dirname(this.path));
    this.#handle = await open(this.path, constants.O_WRONLY | (hasSyncedWrites ? constants.O_DSYNC : 0));
  }

  async write(bytes: Uint8Array, position: number): Promise<void> {
    const handle = this.#handle as FileHandle;
    // A full disk can cut a write short, and reports its error only for the next one.
    for (let done = 0; done < bytes.length; )
      done += await new Promise<number>((resolve, reject) =>
        write(handle.fd, bytes, done, bytes.length - done, position + done, (error, written) =>
          error === null ? resolve(written) : reject(error),
        ),
      );
    if (!hasSyncedWrites) await handle.datasync();
  }

  remove(): Promise<void> {
    return rm(this.path, { force: true });
  }

  async close(): Promise<void> {
    await this.#handle?.close();
  }
}
