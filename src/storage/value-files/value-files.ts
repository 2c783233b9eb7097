/**
 * Files of large values. Each is written from beginning to end, then only read, and finally removed as a whole. The last file may
 * end in values that nobody was told of, because the process died while it wrote them.
 */

import { closeSync, openSync, readSync } from 'node:fs';
import { type FileHandle, mkdir, open, readdir, rm, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { syncDirectory } from '../data-directory/directories.ts';
import { entryAt, entryHead } from './value-entry.ts';
import type { ValuePlace } from './value-place.ts';

export interface LargeValue {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** What a file says about one of its values. */
export interface FoundValue {
  readonly key: Uint8Array;
  readonly place: ValuePlace;
}

/** The file that is being written. */
interface CurrentFile {
  readonly file: number;
  readonly handle: FileHandle;
  offset: number;
}

/** A file that cannot be read to its end entry by entry. Its values can still be read by their places. */
export class BrokenFileError extends Error {
  override readonly name = 'BrokenFileError';
}

/** The most files that are kept open for reading. */
const openMax = 256;
/** How much is read at once to find the keys of many values, or of one. Both are longer than the longest key. */
const windowBytes = { many: 128 * 1024, one: 4 * 1024 };
const suffix = '.values';

export class ValueFiles {
  readonly #folder: string;
  readonly #fileBytesMax: number;
  readonly #sizes: Map<number, number>;
  /** The files that are open for reading, the first one opened first. */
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

  /** Creates the folder if it does not exist. `fileBytesMax`: when a file has reached this size, the next one begins. */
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

  /** Number of the file that was begun last. */
  get newest(): number {
    return this.#next - 1;
  }

  get bytes(): number {
    return [...this.#sizes.values()].reduce((sum, size) => sum + size, 0);
  }

  /**
   * Returns the places of the values, in their order, when they are on stable storage. After a rejection nothing may be appended.
   */
  append(values: readonly LargeValue[]): Promise<readonly ValuePlace[]> {
    const appended = this.#lastAppend.then(() => this.#append(values));
    this.#lastAppend = appended;
    // The next call is rejected, too.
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

  /** The file that is written now, or the next one. */
  async #writable(): Promise<CurrentFile> {
    if (this.#current !== undefined && this.#current.offset < this.#fileBytesMax) return this.#current;
    await this.#current?.handle.close();
    const file = this.#next++;
    const handle = await open(this.#pathOf(file), 'wx');
    this.#sizes.set(file, 0);
    this.#current = { file, handle, offset: 0 };
    // The name of the file also has to survive a loss of power.
    await syncDirectory(this.#folder);
    return this.#current;
  }

  /** Returns fewer bytes than the place names, or none, if the file ends before. Throws the errors of the file system. */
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

  /** `undefined`: there is no such file. */
  #descriptorOf(file: number): number | undefined {
    const known = this.#open.get(file);
    if (known !== undefined) return known;
    if (!this.#sizes.has(file)) return undefined;
    const [oldest] = this.#open.keys();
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

  /**
   * The values of a complete file, some at a time, in the order in which they were written. Rejects with BrokenFileError at the
   * end of a broken file.
   */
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
        // The next values probably have a similar size.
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

  /** Must be called when nothing is appended any more. */
  async close(): Promise<void> {
    for (const file of [...this.#open.keys()]) this.#close(file);
    await this.#lastAppend.catch(() => undefined);
    await this.#current?.handle.close();
    this.#current = undefined;
  }

  #pathOf(file: number): string {
    return join(this.#folder, `${String(file).padStart(6, '0')}${suffix}`);
  }
}

/** The entries whose keys are in `window`, which was read from `offset`. `end`: where the next entry begins. */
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
    // Copied, so that the rest of the window is not kept.
    values.push({ key: Uint8Array.from(entry.key), place });
    at += entry.valueAt + entry.valueLength;
  }
  return { values, end: offset + at };
}

/** A full disk may take a part of the bytes, and report the error only at the next write. */
async function writeAll(handle: FileHandle, pieces: readonly Uint8Array[], offset: number): Promise<void> {
  let rest = pieces;
  let at = offset;
  while (rest.length > 0) {
    const { bytesWritten } = await handle.writev(rest, at);
    at += bytesWritten;
    rest = behind(rest, bytesWritten);
  }
}

/** The pieces without their first `bytes`. */
function behind(pieces: readonly Uint8Array[], bytes: number): readonly Uint8Array[] {
  let left = bytes;
  for (const [index, piece] of pieces.entries()) {
    if (left < piece.length) return [piece.subarray(left), ...pieces.slice(index + 1)];
    left -= piece.length;
  }
  return [];
}
