import { Semaphore } from '../../env/async.ts';

const poolThreads = Number(process.env['UV_THREADPOOL_SIZE']) || 4;
/** One of libuv's threads stays free, so that an fsync never waits behind a queue of reads. */
const reads = new Semaphore(Math.max(1, poolThreads - 1));
const batchKeysMax = 16;

/** Runs a read on libuv's thread pool for `StorageEngine.prefetch`. Never rejects, because the get that follows reports any error. */
export async function pooledRead(read: () => Promise<unknown>): Promise<void> {
  await reads.run(read).catch(() => undefined);
}

/** Runs a forced compaction, which holds one of libuv's threads, in place of a read. It never takes the place of the only read. */
export function pooledCompaction(compact: () => Promise<void>): Promise<void> {
  return poolThreads > 2 ? reads.run(compact) : compact();
}

/** Combines the keys that wait for a thread into one read, because a thread hop costs more than a lookup. */
export class BatchedReads {
  readonly #read: (keys: Uint8Array[]) => Promise<unknown>;
  /** The batch that hasn't started yet. */
  #keys: Uint8Array[] | undefined;
  #done: Promise<void> = Promise.resolve();
  readonly #pending = new Set<Promise<void>>();

  constructor(read: (keys: Uint8Array[]) => Promise<unknown>) {
    this.#read = read;
  }

  add(key: Uint8Array): Promise<void> {
    if (this.#keys !== undefined && this.#keys.length < batchKeysMax) {
      this.#keys.push(key);
      return this.#done;
    }
    const keys = [key];
    this.#keys = keys;
    const done: Promise<void> = pooledRead(() => {
      if (this.#keys === keys) this.#keys = undefined;
      return this.#read(keys);
    }).then(() => void this.#pending.delete(done));
    this.#pending.add(done);
    this.#done = done;
    return done;
  }

  get isIdle(): boolean {
    return this.#pending.size === 0;
  }

  /** Resolves when no read is queued or running. */
  async idle(): Promise<void> {
    while (this.#pending.size > 0) await Promise.all(this.#pending);
  }
}
