/**
 * Finds corruption in data that no request reads. RocksDB verifies the checksum of every block that an iterator passes, so the
 * scrubber iterates over all keys.
 */

import { Semaphore } from '../../../env/async.ts';
import type { Timer, Timers } from '../../../env/env.ts';
import { FieldReader } from './packed-fields.ts';
import { beyondKeys } from './rocksdb-binding.ts';
import type { Page, StorageThread } from './storage-thread.ts';

/** Slices are short, because requests may have to wait for the core that a slice is using. */
const sliceIntervalMs = 50;
/** This is an average, because a slice ends only after a whole page. */
const sliceEntries = 200;
/** A new cursor must seek in every level, and an old one keeps obsolete tables on disk. Each one lasts for about a second. */
const cursorEntries = 5_000;
const passIntervalMs = 24 * 60 * 60 * 1000;
const firstKey = new Uint8Array(0);

export class TableScrubber {
  readonly #thread: Pick<StorageThread, 'pages'>;
  readonly #turns = new Semaphore(1);
  /** The next key to verify, or `undefined` between two passes. */
  #from: Uint8Array | undefined = firstKey;
  #cursor: AsyncIterator<Page, void> | undefined;
  /** The number of entries left to verify in this slice. It is negative if the last page went beyond its slice. */
  #entriesDue = 0;
  #isBusy = false;
  #sliceTimer: Timer | undefined;
  #passTimer: Timer | undefined;

  constructor(thread: Pick<StorageThread, 'pages'>) {
    this.#thread = thread;
  }

  /** Releases the cursor, which keeps tables on disk, and opens no new one until `work` has finished. */
  whilePaused(work: () => Promise<void>): Promise<void> {
    return this.#turns.run(async () => {
      await this.#closeCursor();
      await work();
    });
  }

  /** Runs a pass in the background, and starts another one every day unless a pass is still running. */
  start(timers: Pick<Timers, 'every'>, onError: (cause: unknown) => void): void {
    const fail = (cause: unknown): void => {
      this.stop();
      onError(cause);
    };
    const resume = (): void => {
      this.#sliceTimer?.cancel();
      this.#sliceTimer = timers.every(sliceIntervalMs, () => {
        if (this.#from === undefined) this.#sliceTimer?.cancel();
        else if (!this.#isBusy) this.#verify(sliceEntries).catch(fail);
      });
    };
    resume();
    this.#passTimer = timers.every(passIntervalMs, () => {
      this.#from ??= firstKey;
      resume();
    });
  }

  stop(): void {
    this.#sliceTimer?.cancel();
    this.#passTimer?.cancel();
  }

  async #verify(entries: number): Promise<void> {
    this.#isBusy = true;
    try {
      await this.#turns.run(async () => {
        for (this.#entriesDue += entries; this.#entriesDue > 0 && this.#from !== undefined; )
          await this.#verifyPage(this.#from);
      });
    } finally {
      this.#isBusy = false;
    }
  }

  async #closeCursor(): Promise<void> {
    await this.#cursor?.return?.();
    this.#cursor = undefined;
  }

  async #verifyPage(from: Uint8Array): Promise<void> {
    const range = { from, to: beyondKeys, keysOnly: true, limit: cursorEntries };
    this.#cursor ??= this.#thread.pages('verify', [range]);
    const { done, value: page } = await this.#cursor.next();
    if (done === true || page.isLast) this.#cursor = undefined;
    if (done === true) return;
    this.#from = page.isLast ? undefined : Uint8Array.of(...new FieldReader(page.fields).take(), 0);
    this.#entriesDue = page.isLast ? 0 : this.#entriesDue - page.count;
  }
}
