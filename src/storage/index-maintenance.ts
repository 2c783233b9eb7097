/** Builds the key index in the background if it is incomplete, and compacts it after many removals. */

import { successorOf } from '../core/bytes.ts';
import type { PartitionId } from '../core/identity.ts';
import type { Throttle } from '../core/rate-limit/throttle.ts';
import { type BackgroundService, TaskGroup } from '../env/background-service.ts';
import type { Env } from '../env/env.ts';
import { bytesOfName } from '../env/key-name.ts';
import type { Logger } from '../observe/log.ts';
import type { DataStore } from './data-store.ts';
import { logFailure } from './log-failure.ts';
import { indexKeyOf } from './stores/key-index.ts';

export interface IndexMaintenanceDependencies {
  readonly env: Pick<Env, 'timers' | 'clock'>;
  readonly log: Logger;
  readonly store: Pick<DataStore, 'records' | 'keyIndex' | 'reclaim'>;
  readonly throttle: Throttle;
  readonly partitionOf: (recordKey: Uint8Array) => PartitionId;
  /** Returns false if a compaction might not fit on the disk. */
  readonly mayCompact: () => boolean;
}

const checkEveryMs = 1_000;
const pageLimits = { keys: 512, bytes: 256 * 1024 } as const;
/**
 * An LSM tree steps over each removed entry until a compaction drops it, which may never happen on a quiet node. This many of them add
 * a few milliseconds to a listing.
 */
const removedMax = 20_000;
/** Limits the compactions to a small share of the time, however large the index is. */
const compactionRest = { msMin: 60_000, factor: 50 } as const;

export class IndexMaintenance implements BackgroundService {
  readonly #deps: IndexMaintenanceDependencies;
  readonly #tasks: TaskGroup;
  #compactionDueMs = 0;
  #isRunning = false;

  constructor(dependencies: IndexMaintenanceDependencies) {
    const { env, log } = dependencies;
    this.#deps = dependencies;
    this.#tasks = new TaskGroup(env.timers, logFailure(log, 'maintaining the key index'));
  }

  start(): void {
    void this.#tasks.run(this.#check);
    this.#tasks.every(checkEveryMs, this.#check);
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  readonly #check = async (signal: AbortSignal): Promise<void> => {
    if (this.#isRunning) return;
    this.#isRunning = true;
    try {
      if (this.#deps.store.keyIndex.needsBuild) await this.#build(signal);
      else await this.#compact();
    } finally {
      this.#isRunning = false;
    }
  };

  async #build(signal: AbortSignal): Promise<void> {
    const { env, log, store, throttle, partitionOf } = this.#deps;
    const { keyIndex, records } = store;
    const startMs = env.clock.monotonicMs();
    let keys = 0;
    while (keyIndex.needsBuild && !signal.aborted) {
      const page = await keyIndex.buildStep((from) => records.page(from, pageLimits), partitionOf);
      if (page.next !== undefined && keys === 0)
        log.info('building the key index: scans are slow until it is complete');
      keys += page.entries.length;
      if (page.next !== undefined) await throttle.take(page.entries.length, page.bytes);
    }
    const durationMs = Math.round(env.clock.monotonicMs() - startMs);
    if (keyIndex.isComplete && keys > 0) log.info({ keys, durationMs }, 'built the key index');
  }

  async #compact(): Promise<void> {
    const { env, store, mayCompact } = this.#deps;
    const { removed } = store.keyIndex;
    const startMs = env.clock.monotonicMs();
    if (removed === undefined || removed.count < removedMax || startMs < this.#compactionDueMs) return;
    if (!mayCompact()) return;
    store.keyIndex.forgetRemoved();
    await store.reclaim?.({
      from: indexKeyOf(bytesOfName(removed.first)),
      to: indexKeyOf(successorOf(bytesOfName(removed.last))),
    });
    const endMs = env.clock.monotonicMs();
    this.#compactionDueMs = endMs + Math.max(compactionRest.msMin, compactionRest.factor * (endMs - startMs));
  }
}
