/**
 * Fills the record cache after a start, because misses alone would take many minutes to fill a large one. The warmer reads the store
 * in order until the cache is full. If the records don't all fit, it reads the store again to fill the digest table.
 */

import type { Config } from '../config/config.ts';
import type { NodeContext } from '../context/node-context.ts';
import { sleep } from '../env/async.ts';
import { type BackgroundService, TaskGroup } from '../env/background-service.ts';
import { logFailure } from '../storage/log-failure.ts';
import type { RecordStore, StoredEntry, StoredPage } from '../storage/stores/record-store.ts';
import type { CacheFill, RecordCache } from './record-cache.ts';

export interface CacheWarmerDependencies extends Pick<NodeContext, 'env' | 'log'> {
  readonly records: Pick<RecordStore, 'page'>;
  readonly cache: Pick<RecordCache, 'fill' | 'counts' | 'sizes'>;
}

export type CacheWarmerOptions = Pick<Config['background'], 'keysPerSecond' | 'bytesPerSecond'>;

/** A page is small, because requests wait while the node adds it to the cache. */
const pageLimits = { keys: 256, bytes: 256 * 1024 } as const;
/** On a busy node, each page waits for several iterations of the event loop, so small pages would limit the rate. */
const busyPageLimits = { ...pageLimits, keys: 768 } as const;
/**
 * Each record of this size may need a separate disk read on the main thread. After such a record, the warmer therefore reads a small
 * page. If the node is serving requests, the warmer first pauses for several times as long as the last page took.
 */
const largeRecords = { bytesMin: 2 * 1024, pageLimits: { ...pageLimits, keys: 4 }, restFactor: 4 } as const;
/** The multiples of the background rates at which the warmer reads. */
const rateFactors = { servingMin: 0.5, servingMax: 4, idle: 20 } as const;
/**
 * A serving node reads `keysPerLookup` records for each lookup beyond a light load. With few requests, a cold cache costs little, and a
 * fast warmer would cause most of their delay.
 */
const pace = { lightLookupsPerSecond: 700, keysPerLookup: 16 } as const;
/** The node counts as idle if its cache has had no lookup for this long. The rate of lookups is measured over the same period. */
const idleMs = 500;
/** The warmer reads at most this many bytes for each byte of the digest table, so that it doesn't read all of a store of large values. */
const bytesPerDigestByte = 32;

export class CacheWarmer implements BackgroundService {
  readonly #deps: CacheWarmerDependencies;
  readonly #options: CacheWarmerOptions;
  readonly #tasks: TaskGroup;
  #lookups = 0;
  #lookedUpMs = 0;
  #period = { startMs: 0, lookups: 0 };
  #lookupsPerSecond = 0;

  constructor(dependencies: CacheWarmerDependencies, options: CacheWarmerOptions) {
    this.#deps = dependencies;
    this.#options = options;
    this.#tasks = new TaskGroup(dependencies.env.timers, logFailure(dependencies.log, 'filling the cache'));
  }

  start(): void {
    if (this.#deps.cache.sizes.recordBytes > 0) void this.#tasks.run((signal) => this.#warm(signal));
  }

  stop(): Promise<void> {
    return this.#tasks.stop();
  }

  async #warm(signal: AbortSignal): Promise<void> {
    const { env, log, cache } = this.#deps;
    const startMs = env.clock.monotonicMs();
    this.#lookedUpMs = startMs;
    this.#period = { startMs, lookups: cache.counts.lookups };
    const { recordBytes, digestBytes } = cache.sizes;
    const records = await this.#pass('addRecord', 2 * recordBytes, signal);
    const needsDigests = !records.isComplete && digestBytes > 0;
    const digests = needsDigests
      ? await this.#pass('addDigest', bytesPerDigestByte * digestBytes, signal)
      : undefined;
    if (signal.aborted || records.keys === 0) return;
    const durationMs = Math.round(env.clock.monotonicMs() - startMs);
    log.info(
      { records: records.keys, digests: digests?.keys ?? 0, allRecordsFit: records.isComplete, durationMs },
      'filled the record cache',
    );
  }

  /** Offers records to the cache until it is full, the store ends or `bytesMax` bytes have been read. */
  async #pass(
    add: keyof CacheFill,
    bytesMax: number,
    signal: AbortSignal,
  ): Promise<{ readonly keys: number; readonly isComplete: boolean }> {
    const { env, records, cache } = this.#deps;
    let [keys, bytes, isFull, hasLarge] = [0, 0, false, false];
    let from: Uint8Array | undefined;
    let dueMs = env.clock.monotonicMs();
    while (!signal.aborted && !isFull && bytes < bytesMax) {
      const usualLimits = this.#wantedFactor >= rateFactors.servingMax / 2 ? busyPageLimits : pageLimits;
      const limits = hasLarge ? largeRecords.pageLimits : usualLimits;
      const startMs = env.clock.monotonicMs();
      const page = await cache.fill(async (fill) => {
        const read = await records.page(from, limits);
        // This fault injection is safe because a slow disk can delay a page for any length of time.
        if (env.rarePath('cache-fill-late')) await sleep(env.timers, 1_000, signal);
        for (const [recordKey, stored] of read.entries) {
          isFull ||= stored.kind === 'found' && !fill[add](recordKey, stored.record);
          if (!isFull) keys++;
        }
        return read;
      });
      if (page.next === undefined) return { keys, isComplete: !isFull };
      from = page.next;
      bytes += page.bytes;
      const nowMs = env.clock.monotonicMs();
      const isServing = this.#isServing(nowMs);
      hasLarge = page.entries.some(isLarge);
      const restMs = hasLarge && isServing ? largeRecords.restFactor * (nowMs - startMs) : 0;
      dueMs = Math.max(nowMs + restMs, dueMs + this.#durationMs(page, isServing));
      await sleep(env.timers, dueMs - nowMs, signal);
    }
    return { keys, isComplete: false };
  }

  #isServing(nowMs: number): boolean {
    const { lookups } = this.#deps.cache.counts;
    if (lookups !== this.#lookups) this.#lookedUpMs = nowMs;
    this.#lookups = lookups;
    const periodMs = nowMs - this.#period.startMs;
    if (periodMs >= idleMs) {
      this.#lookupsPerSecond = (1000 * (lookups - this.#period.lookups)) / periodMs;
      this.#period = { startMs: nowMs, lookups };
    }
    return nowMs - this.#lookedUpMs < idleMs;
  }

  get #wantedFactor(): number {
    const keysPerSecond = pace.keysPerLookup * (this.#lookupsPerSecond - pace.lightLookupsPerSecond);
    return keysPerSecond / this.#options.keysPerSecond;
  }

  /** Returns how long a page should take at the current rate. */
  #durationMs({ entries, bytes }: StoredPage, isServing: boolean): number {
    const { keysPerSecond, bytesPerSecond } = this.#options;
    const { servingMin, servingMax, idle } = rateFactors;
    const factor = isServing ? Math.min(servingMax, Math.max(servingMin, this.#wantedFactor)) : idle;
    return (1000 * Math.max(entries.length / keysPerSecond, bytes / bytesPerSecond)) / factor;
  }
}

function isLarge([, read]: StoredEntry): boolean {
  return read.kind === 'found' && read.record.length >= largeRecords.bytesMin;
}
