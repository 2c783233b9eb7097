/**
 * Reads a range from LevelDB without overlooking errors. A LevelDB iterator steps over a block that it can't
 * read, so it omits the keys in that block or returns older versions of them. The iterator remembers the
 * error, but classic-level reports it only at the end of the range. Before it returns any entry, this class
 * therefore seeks to the end of the range to check for an error. It seeks back before it reads more.
 */

import type { ClassicLevel, Iterator } from 'classic-level';
import { compareBytes } from '../../../core/bytes.ts';
import type { KeyRange } from '../../engine.ts';
import { withBriefSnapshot } from './brief-snapshot.ts';

type Entry = readonly [Uint8Array, Uint8Array];

/** The size limit for a page of entries. LevelDB ends a page early once it reaches this size. */
const pageBytes = 64 * 1024;
/**
 * The limits on how much is read between error checks. A check costs three seeks, so a long iteration checks
 * several pages at once.
 */
const uncheckedEntriesMax = 2048;
const uncheckedBytesMax = 4 * pageBytes;

/**
 * The engine stores this key, which sorts after every range. When a seek goes outside an iterator's range,
 * the library moves to the database's last live key on the main thread. Without this key, each check could
 * have to step over millions of deletions.
 */
export const sentinelKey: Uint8Array = Uint8Array.of(0xff, 0xff, 0xff, 0xff);

export class LevelDbIterator {
  readonly #iterator: Iterator<unknown, Uint8Array, Uint8Array>;
  readonly #outsideRange: Uint8Array;
  /** The key at which reading continues. `isRead` is true if its entry has already been returned. */
  #position: { readonly key: Uint8Array; readonly isRead: boolean } | undefined;
  #mustSeek = false;
  #uncheckedEntries = 0;
  #uncheckedBytes = 0;

  constructor(level: ClassicLevel<Uint8Array, Uint8Array>, range: Omit<KeyRange, 'limit'>) {
    const { from, to, keysOnly = false, reverse = false } = range;
    // If the values aren't needed, the cheapest option is to have them returned as empty strings.
    const what = keysOnly ? { values: false, valueEncoding: 'utf8' } : { values: true };
    // Don't pass a limit. After reaching the limit, the library would stop calling LevelDB and would never
    // report an error.
    this.#iterator = withBriefSnapshot(level, (snapshot) =>
      level.iterator({ ...what, gte: from, lt: to, reverse, highWaterMarkBytes: pageBytes, snapshot }),
    );
    this.#outsideRange = to;
  }

  /**
   * Returns up to `size` entries, or none at the end of the range. Don't rely on the entries until `checked`
   * has verified them.
   */
  async nextPage(size: number): Promise<readonly Entry[]> {
    const target = this.#mustSeek ? this.#position : undefined;
    this.#mustSeek = false;
    if (target !== undefined) this.#iterator.seek(target.key);
    const page = await this.#iterator.nextv(target?.isRead ? size + 1 : size);
    if (target?.isRead && page[0] !== undefined && compareBytes(page[0][0], target.key) === 0) {
      page.shift();
      if (page.length === 0) return await this.nextPage(size);
    }
    const last = page.at(-1);
    if (last === undefined) {
      // The library has reached the end of the range and found no error.
      this.#uncheckedEntries = 0;
      return page;
    }
    // Copy the key, because the caller owns the entry.
    this.#position = { key: new Uint8Array(last[0]), isRead: true };
    this.#uncheckedEntries += page.length;
    for (const [key, value] of page) this.#uncheckedBytes += key.length + (value?.length ?? 0);
    return page;
  }

  seek(key: Uint8Array): void {
    this.#position = { key, isRead: false };
    this.#mustSeek = true;
  }

  /**
   * Buffers `results`, and yields them only after LevelDB has confirmed that it skipped no entries. The
   * results must be derived from this iterator's pages. The first check runs after `expected` entries. The
   * iterator is closed at the end.
   */
  async *checked<Result>(results: AsyncIterable<Result>, expected: number): AsyncIterable<Result> {
    const held: Result[] = [];
    let wanted = Math.min(uncheckedEntriesMax, expected);
    try {
      for await (const result of results) {
        held.push(result);
        if (this.#uncheckedEntries < wanted && this.#uncheckedBytes < uncheckedBytesMax) continue;
        await this.#check();
        yield* held.splice(0);
        wanted = Math.min(uncheckedEntriesMax, wanted * 4);
      }
      await this.#check();
      yield* held;
    } finally {
      await this.#iterator.close();
    }
  }

  async #check(): Promise<void> {
    if (this.#uncheckedEntries === 0) return;
    this.#iterator.seek(this.#outsideRange);
    const beyondEnd = await this.#iterator.nextv(1);
    // This happens if the last table was unreadable during only a part of the seek.
    if (beyondEnd.length > 0) throw new Error('LevelDB could not find the end of a range');
    this.#mustSeek = true;
    this.#uncheckedEntries = 0;
    this.#uncheckedBytes = 0;
  }
}
