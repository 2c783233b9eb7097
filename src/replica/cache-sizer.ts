/**
 * Lowers the limits of the caches when their memory is needed elsewhere. The engine can't evict the indexes and filters of its tables,
 * so the caches make room for them. The caches also stop growing while the machine is low on memory, because the default budget
 * assumes that the node has the machine to itself.
 */

import { yieldToEventLoop } from '../env/async.ts';
import { type BackgroundService, TaskGroup } from '../env/background-service.ts';
import type { Timers } from '../env/env.ts';
import type { Logger } from '../observe/log.ts';
import { logFailure } from '../storage/log-failure.ts';
import type { AttemptStore } from '../storage/stores/attempt-store.ts';
import { type CacheLimits, lowerLimits, lowMemoryLimits, makeRoomForIndexes } from './core/cache-limits.ts';
import type { RecordCache } from './record-cache.ts';

export interface CacheSizerDependencies {
  readonly timers: Timers;
  readonly log: Logger;
  readonly store: { indexBytes(): number };
  readonly cache: Pick<RecordCache, 'resize' | 'bytes' | 'digestBytes'>;
  readonly requests: Pick<AttemptStore, 'bytes' | 'bytesMax'>;
  /** See `NodeOverrides.freeMemoryShare`. */
  readonly freeMemoryShare: (() => number) | undefined;
}

interface CacheSizerOptions {
  /** The memory that indexes can use without shrinking the caches. */
  readonly indexBytes: number;
  readonly planned: CacheLimits;
}

const indexIntervalMs = 10_000;
/** A cache of large records can grow by hundreds of MiB per second. */
const memoryIntervalMs = 500;
/** Evicting this many bytes of small records takes a few milliseconds. */
const stepBytes = 2 ** 20;
/** The history of request IDs may take this share of the memory that the indexes leave. The rest is for watches and other peaks. */
const historyShare = 1 / 2;
/** This indexes about 25 million requests, which take 1.4 GB on disk. */
const historyBytesMax = 128 * 2 ** 20;

export class CacheSizer implements BackgroundService {
  readonly #deps: CacheSizerDependencies;
  readonly #options: CacheSizerOptions;
  readonly #tasks: TaskGroup;
  #indexLimits: CacheLimits;
  #lowMemoryLimits: CacheLimits | undefined;
  #historyBytes = 0;
  #hasWarnedOfIndexes = false;
  #hasWarnedOfMemory = false;

  constructor(dependencies: CacheSizerDependencies, options: CacheSizerOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.#tasks = new TaskGroup(dependencies.timers, logFailure(dependencies.log, 'resizing the cache'));
    this.#indexLimits = options.planned;
  }

  start(): void {
    const { freeMemoryShare } = this.#deps;
    this.#poll(indexIntervalMs, () => this.#checkIndexes());
    if (freeMemoryShare !== undefined)
      this.#poll(memoryIntervalMs, () => this.#checkMemory(freeMemoryShare()));
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  #poll(intervalMs: number, check: () => void): void {
    const task = (signal: AbortSignal): Promise<void> => {
      check();
      const { requests } = this.#deps;
      const isLow = this.#lowMemoryLimits !== undefined;
      requests.bytesMax = isLow
        ? Math.min(this.#historyBytes, requests.bytes, requests.bytesMax)
        : this.#historyBytes;
      return this.#resize(signal);
    };
    void this.#tasks.run(task);
    this.#tasks.every(intervalMs, task);
  }

  #checkIndexes(): void {
    const indexBytes = this.#deps.store.indexBytes();
    const neededBytes = Math.max(0, indexBytes - this.#options.indexBytes);
    const { limits, excessBytes } = makeRoomForIndexes(this.#options.planned, neededBytes);
    this.#indexLimits = limits;
    this.#historyBytes = Math.min(
      historyBytesMax,
      historyShare * Math.max(0, this.#options.indexBytes - indexBytes),
    );
    if (excessBytes === 0 || this.#hasWarnedOfIndexes) return;
    this.#hasWarnedOfIndexes = true;
    this.#deps.log.warn(
      { indexBytes, excessBytes },
      'the indexes of the stored data no longer fit in the memory budget, so the node may exceed it. Raise memory.budget_bytes or add nodes',
    );
  }

  #checkMemory(freeShare: number): void {
    const { cache, log } = this.#deps;
    const { planned } = this.#options;
    const used = { recordBytes: cache.bytes, digestBytes: cache.digestBytes };
    const limits = lowMemoryLimits(this.#lowMemoryLimits, { freeShare, used, planned });
    this.#lowMemoryLimits = limits;
    if (limits === undefined || this.#hasWarnedOfMemory) return;
    const isLowered = limits.recordBytes < planned.recordBytes || limits.digestBytes < planned.digestBytes;
    // The limits make no difference to a small store, so it needs no warning.
    if (!isLowered || used.recordBytes < limits.recordBytes / 2) return;
    this.#hasWarnedOfMemory = true;
    log.warn(
      { freePercent: Math.floor(100 * freeShare), ...limits },
      'the machine or cgroup is low on memory, so the caches will not grow until more is free. Add memory, or set memory.budget_bytes on each node so that all nodes and other programs fit',
    );
  }

  /** Eviction is synchronous, so the record cache shrinks in steps. */
  async #resize(signal: AbortSignal): Promise<void> {
    const { cache, timers } = this.#deps;
    // A shard frees whole chunks, so a step doesn't always lower `cache.bytes`.
    let stepLimitBytes = Number.POSITIVE_INFINITY;
    while (!signal.aborted) {
      const { recordBytes, digestBytes } = lowerLimits(this.#indexLimits, this.#lowMemoryLimits);
      stepLimitBytes = Math.min(stepLimitBytes, cache.bytes) - stepBytes;
      cache.resize({ recordBytes: Math.max(recordBytes, stepLimitBytes), digestBytes });
      if (stepLimitBytes <= recordBytes) return;
      await yieldToEventLoop(timers);
    }
  }
}
