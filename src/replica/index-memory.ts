/** Charges the indexes and filters of tables to the memory budget. The engine can't evict them, so the record cache makes room. */

import type { BackgroundService } from '../env/background-service.ts';
import type { Timer, Timers } from '../env/env.ts';
import type { Logger } from '../observe/log.ts';
import type { RecordCache } from './record-cache.ts';

export interface IndexMemoryDependencies {
  readonly timers: Pick<Timers, 'every'>;
  readonly log: Pick<Logger, 'warn'>;
  readonly store: { indexBytes(): number };
  readonly cache: Pick<RecordCache, 'resize'>;
}

interface IndexMemoryOptions {
  /** The memory that indexes can use without shrinking the record cache. */
  readonly indexBytes: number;
  readonly recordCacheBytes: number;
}

const checkIntervalMs = 10_000;
/** The record cache keeps the rest for hot keys. */
const cacheShareMax = 3 / 4;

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
    const { recordCacheBytes } = this.#options;
    const indexBytes = store.indexBytes();
    const neededBytes = Math.max(0, indexBytes - this.#options.indexBytes);
    const takenBytes = Math.min(neededBytes, Math.floor(recordCacheBytes * cacheShareMax));
    cache.resize(recordCacheBytes - takenBytes);
    if (takenBytes === neededBytes || this.#hasWarned) return;
    this.#hasWarned = true;
    log.warn(
      { indexBytes, excessBytes: neededBytes - takenBytes },
      'the indexes of the stored data no longer fit in the memory budget, so the node may exceed it. Raise memory.budget_bytes or add nodes',
    );
  }
}
