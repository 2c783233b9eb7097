/** Charges the indexes and filters of tables to the memory budget. The engine can't evict them, so the caches make room. */

import type { BackgroundService } from '../env/background-service.ts';
import type { Timer, Timers } from '../env/env.ts';
import type { Logger } from '../observe/log.ts';
import type { CacheSizes, RecordCache } from './record-cache.ts';

export interface IndexMemoryDependencies {
  readonly timers: Pick<Timers, 'every'>;
  readonly log: Pick<Logger, 'warn'>;
  readonly store: { indexBytes(): number };
  readonly cache: Pick<RecordCache, 'resize'>;
}

interface IndexMemoryOptions {
  /** The memory that indexes can use without shrinking the caches. */
  readonly indexBytes: number;
  readonly sizes: CacheSizes;
}

const checkIntervalMs = 10_000;
/** The record cache keeps this share for hot keys, up to `keptBytesMax`. */
const keptShare = 1 / 4;
const keptBytesMax = 16 * 2 ** 20;

export class IndexMemory implements BackgroundService {
  readonly #deps: IndexMemoryDependencies;
  readonly #options: IndexMemoryOptions;
  #timer: Timer | undefined;
  #hasWarned = false;

  constructor(dependencies: IndexMemoryDependencies, options: IndexMemoryOptions) {
    this.#deps = dependencies;
    this.#options = options;
  }

  start(): void {
    this.#check();
    this.#timer = this.#deps.timers.every(checkIntervalMs, () => this.#check());
  }

  async stop(): Promise<void> {
    this.#timer?.cancel();
  }

  #check(): void {
    const { store, cache, log } = this.#deps;
    const { recordBytes, digestBytes } = this.#options.sizes;
    const indexBytes = store.indexBytes();
    const neededBytes = Math.max(0, indexBytes - this.#options.indexBytes);
    // A digest serves more keys per byte than a record, so the record cache shrinks first.
    const fromRecords = Math.min(
      neededBytes,
      recordBytes - Math.min(keptBytesMax, Math.ceil(recordBytes * keptShare)),
    );
    const fromDigests = Math.min(neededBytes - fromRecords, digestBytes);
    const takenBytes = fromRecords + fromDigests;
    cache.resize({ recordBytes: recordBytes - fromRecords, digestBytes: digestBytes - fromDigests });
    if (takenBytes === neededBytes || this.#hasWarned) return;
    this.#hasWarned = true;
    log.warn(
      { indexBytes, excessBytes: neededBytes - takenBytes },
      'the indexes of the stored data no longer fit in the memory budget, so the node may exceed it. Raise memory.budget_bytes or add nodes',
    );
  }
}
