/**
 * Append-only files of large values. A full file is read-only until it is removed. After a crash, the last file may end in values
 * that were never acknowledged.
 */

import { closeSync, openSync, readSync } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { planStorageDescriptors } from '../../config/descriptor-budget.ts';
import { descriptorLimit } from '../../env/descriptor-limit.ts';
import { syncDirectory } from '../data-directory/directories.ts';
import { type ReadOptions, readPart } from '../data-directory/read-only-file.ts';
import { entryAt, entryHead } from './value-entry.ts';
import type { ValuePlace } from './value-place.ts';

export interface LargeValue {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

export interface FoundValue {
  readonly key: Uint8Array;
  readonly place: ValuePlace;
}

interface CurrentFile {
  readonly file: number;
  readonly handle: FileHandle;
  offset: number;
}

/** Thrown if a file can't be scanned to its end. Its values can still be read through their pointers. */
export class BrokenFileError extends Error {
  override readonly name = 'BrokenFileError';
}

/** The buffer sizes for scanning a file: `many` if its values are small, and `one` if they are large. Both fit the longest key. */
const windowBytes = { many: 128 * 1024, one: 4 * 1024 };
const suffix = '.values';

export function valueFileName(file: number): string {
  return `${String(file).padStart(6, '0')}${suffix}`;
}

/** Like `ValueFiles.read`, for a store that isn't open. */
export function readValue(folder: string, place: ValuePlace, options?: ReadOptions): Uint8Array {
  return readPart(join(folder, valueFileName(place.file)), options, place.offset, place.length);
}

export class ValueFiles {
  readonly #folder: string;
  readonly #fileBytesMax: number;
  readonly #sizes: Map<number, number>;
  /** The file descriptors that are open for reading, keyed by file number, oldest first. */
  readonly #open = new Map<number, number>();
  #current: CurrentFile | undefined;
  #lastAppend: Promise<unknown> = Promise.resolve();
  #next: number;

  private constructor(folder: string, fileBytesMax: number, sizes: Map<number, number>) {
    this.#folder = folder;
    this.#fileBytesMax = fileBytesMax;
    this.#sizes = sizes;
    this.#next = Math.max(0, ...sizes.keys()) + 1;
  }

  /** Creates the directory if necessary. A new file is started when the current one reaches `fileBytesMax`. */
  static async open(folder: string, fileBytesMax: number): Promise<ValueFiles> {
    await mkdir(folder, { recursive: true });
    const sizes = new Map<number, number>();
    for (const name of await readdir(folder)) {
      const file = Number(name.slice(0, -suffix.length));
      if (name.endsWith(suffix) && file > 0) sizes.set(file, (await stat(join(folder, name))).size);
    }
    return new ValueFiles(folder, fileBytesMax, sizes);
  }

  /** All files except the one that is being written, in ascending order. */
  get complete(): readonly number[] {
    return [...this.#sizes.keys()].filter((file) => file !== this.#current?.file).sort((a, b) => a - b);
  }

  /** The number of the newest file. */
  get newest(): number {
    return this.#next - 1;
  }

  get bytes(): number {
    return [...this.#sizes.values()].reduce((sum, size) => sum + size, 0);
  }

  bytesOf(file: number): number {
    return this.#sizes.get(file) ?? 0;
  }

  /** Appends and fsyncs the values, and returns their pointers in order. After a failure, all later appends fail. */
  append(values: readonly LargeValue[]): Promise<readonly ValuePlace[]> {
    const appended = this.#lastAppend.then(() => this.#append(values));
    this.#lastAppend = appended;
    // Avoid an unhandled rejection. The next call reports the error too.
    appended.catch(() => undefined);
    return appended;
  }

  async #append(values: readonly LargeValue[]): Promise<readonly ValuePlace[]> {
    const current = await this.#writable();
    const { file, handle } = current;
    const pieces: Uint8Array[] = [];
    let { offset } = current;
    const places = values.map(({ key, value }): ValuePlace => {
      const head = entryHead(key, value.length);
      pieces.push(head, value);
      const place = { file, offset: offset + head.length, length: value.length };
      offset = place.offset + value.length;
      return place;
    });
    await writeAll(handle, pieces, current.offset);
    await handle.datasync();
    current.offset = offset;
    this.#sizes.set(file, offset);
    return places;
  }

  /** Closes the current file, so that the next append starts a new one. No append may be in flight. */
  async seal(): Promise<void> {
    const current = this.#current;
    this.#current = undefined;
    await current?.handle.close();
  }

  /** Returns the current file, or starts a new one if it is full. */
  async #writable(): Promise<CurrentFile> {
    if (this.#current !== undefined && this.#current.offset < this.#fileBytesMax) return this.#current;
    await this.#current?.handle.close();
    const file = this.#next++;
    const handle = await open(this.#pathOf(file), 'wx');
    this.#sizes.set(file, 0);
    this.#current = { file, handle, offset: 0 };
    // The directory entry must be durable too.
    await syncDirectory(this.#folder);
    return this.#current;
  }

  /** Returns a short or empty result if the file is truncated. Throws file system errors. */
  read({ file, offset, length }: ValuePlace): Uint8Array {
    const descriptor = this.#descriptorOf(file);
    if (descriptor === undefined) return new Uint8Array(0);
    const bytes = new Uint8Array(Buffer.allocUnsafeSlow(length).buffer);
    let filled = 0;
    while (filled < length) {
      const count = readSync(descriptor, bytes, filled, length - filled, offset + filled);
      if (count === 0) return bytes.subarray(0, filled);
      filled += count;
    }
    return bytes;
  }

  /** Reads a value into the page cache. It opens the file again, because a shared descriptor could be closed during the read. */
  async prefetch({ file, offset, length }: ValuePlace): Promise<void> {
    const handle = await open(this.#pathOf(file), 'r');
    await handle.read(Buffer.allocUnsafe(length), 0, length, offset).finally(() => handle.close());
  }

  /** Returns `undefined` if the file doesn't exist. */
  #descriptorOf(file: number): number | undefined {
    const known = this.#open.get(file);
    if (known !== undefined) return known;
    if (!this.#sizes.has(file)) return undefined;
    const [oldest] = this.#open.keys();
    const openMax = planStorageDescriptors(descriptorLimit()).valueFiles;
    if (this.#open.size >= openMax && oldest !== undefined) this.#close(oldest);
    const descriptor = openSync(this.#pathOf(file), 'r');
    this.#open.set(file, descriptor);
    return descriptor;
  }

  #close(file: number): void {
    const descriptor = this.#open.get(file);
    if (descriptor !== undefined) closeSync(descriptor);
    this.#open.delete(file);
  }

  /** Scans a complete file in order and yields its values in batches. Rejects with BrokenFileError at an unreadable entry. */
  async *valuesIn(file: number): AsyncIterable<readonly FoundValue[]> {
    const handle = await open(this.#pathOf(file), 'r');
    try {
      const size = this.#sizes.get(file) ?? 0;
      let length = windowBytes.one;
      for (let offset = 0; offset < size; ) {
        const window = Buffer.allocUnsafe(Math.min(length, size - offset));
        const { bytesRead } = await handle.read(window, 0, window.length, offset);
        const { values, end } = valuesAt(window.subarray(0, bytesRead), file, offset);
        if (values.length > 0) yield values;
        if (end === offset || end > size)
          throw new BrokenFileError(`${this.#pathOf(file)} has no entry at ${end}`);
        // Choose the next read size on the assumption that the following values are about as large as these.
        length = end - offset < windowBytes.many / 2 ? windowBytes.many : windowBytes.one;
        offset = end;
      }
    } finally {
      await handle.close();
    }
  }

  async remove(file: number): Promise<void> {
    this.#close(file);
    this.#sizes.delete(file);
    await rm(this.#pathOf(file), { force: true });
  }

  /** Must not be called until appends have stopped. */
  async close(): Promise<void> {
    for (const file of [...this.#open.keys()]) this.#close(file);
    await this.#lastAppend.catch(() => undefined);
    await this.#current?.handle.close();
    this.#current = undefined;
  }

  #pathOf(file: number): string {
    return join(this.#folder, valueFileName(file));
  }
}

/** Parses the entries whose keys fit in `window`, a buffer read at file position `offset`. `end` is the next entry's position. */
function valuesAt(
  window: Buffer,
  file: number,
  offset: number,
): { readonly values: readonly FoundValue[]; readonly end: number } {
  const values: FoundValue[] = [];
  let at = 0;
  while (at < window.length) {
    const entry = entryAt(window.subarray(at));
    if (typeof entry === 'string') break;
    const place = { file, offset: offset + at + entry.valueAt, length: entry.valueLength };
    // Copy the key so that the window can be freed.
    values.push({ key: Uint8Array.from(entry.key), place });
    at += entry.valueAt + entry.valueLength;
  }
  return { values, end: offset + at };
}

/** Retries short writes. A full disk may accept some of the bytes and report the error only on the next write. */
async function writeAll(handle: FileHandle, pieces: readonly Uint8Array[], offset: number): Promise<void> {
  let rest = pieces;
  let at = offset;
  while (rest.length > 0) {
    const { bytesWritten } = await handle.writev(rest, at);
    at += bytesWritten;
    rest = behind(rest, bytesWritten);
  }
}

/** Drops the first `bytes` bytes from the pieces. */
function behind(pieces: readonly Uint8Array[], bytes: number): readonly Uint8Array[] {
  let left = bytes;
  for (const [index, piece] of pieces.entries()) {
    if (left < piece.length) return [piece.subarray(left), ...pieces.slice(index + 1)];
    left -= piece.length;
  }
  return [];
}
