/**
 * Finds corruption in data that no request reads. RocksDB verifies the checksum of every block that an iterator passes, so the
 * scrubber iterates over all keys. Each slice uses a new snapshot, because an old one would keep obsolete tables on disk.
 */

import type { Timer, Timers } from '../../../env/env.ts';
import { FieldReader } from './packed-fields.ts';
import { beyondKeys } from './rocksdb-binding.ts';
import type { StorageThread } from './storage-thread.ts';

/** A slice starts with a seek in every level, so a few long slices are cheaper than many short ones. */
const sliceIntervalMs = 1_000;
const sliceEntries = 4_000;
const passIntervalMs = 24 * 60 * 60 * 1000;
/** A store with up to this many entries is verified in full before it opens. */
const startupEntries = 50_000;
const firstKey = new Uint8Array(0);

export class TableScrubber {
  readonly #thread: Pick<StorageThread, 'pages'>;
  /** The next key to verify, or `undefined` between two passes. */
  #from: Uint8Array | undefined = firstKey;
  #isBusy = false;
  #sliceTimer: Timer | undefined;
  #passTimer: Timer | undefined;

  constructor(thread: Pick<StorageThread, 'pages'>) {
    this.#thread = thread;
  }

  /** Verifies the first entries without a pause. Rejects if one is unreadable. */
  verifyFirst(): Promise<void> {
    return this.#verify(startupEntries);
  }

  /** Finishes the current pass in the background, and starts another one every day unless a pass is still running. */
  start(timers: Pick<Timers, 'every'>, onError: (cause: unknown) => void): void {
    const resume = (): void => {
      this.#sliceTimer?.cancel();
      this.#sliceTimer = timers.every(sliceIntervalMs, () => {
        if (this.#from === undefined) this.#sliceTimer?.cancel();
        else if (!this.#isBusy) this.#verify(sliceEntries).catch(onError);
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

  async #verify(entriesMin: number): Promise<void> {
    const range = { from: this.#from ?? firstKey, to: beyondKeys, keysOnly: true };
    let verified = 0;
    this.#isBusy = true;
    try {
      for await (const { fields, count, isLast } of this.#thread.pages('verify', [range])) {
        this.#from = isLast ? undefined : Uint8Array.of(...new FieldReader(fields).take(), 0);
        verified += count;
        if (verified >= entriesMin) return;
      }
    } finally {
      this.#isBusy = false;
    }
  }
}
