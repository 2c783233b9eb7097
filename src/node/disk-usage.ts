/** Measures a node's disk usage for health reports. A measurement lists every data file, so the result is cached. */

import type { NodeContext } from '../context/node-context.ts';
import { sleep } from '../env/async.ts';
import type { MemberHealth } from '../gen/kindred/v1/diagnostic.ts';
import { DiskSpace } from '../storage/data-directory/disk-space.ts';

type DiskUsageDependencies = Pick<NodeContext, 'env' | 'log' | 'store'>;

const measureEveryMs = 10_000;
/** How long reports wait for the first measurement. They never wait for later ones, so a hung disk doesn't delay them. */
const firstWaitMs = 250;

export class DiskUsage {
  readonly #deps: DiskUsageDependencies;
  readonly #space: DiskSpace | undefined;
  #dataBytes = 0;
  /** When the next measurement is due. The value is infinite while a measurement is running. */
  #dueMs = Number.NEGATIVE_INFINITY;
  #first: Promise<void> | undefined;

  /** `path` is the data directory, or `undefined` for the memory engine. */
  constructor(deps: DiskUsageDependencies, path: string | undefined) {
    this.#deps = deps;
    this.#space = path === undefined ? undefined : new DiskSpace(path);
  }

  async read(): Promise<Pick<MemberHealth, 'diskTotalBytes' | 'diskFreeBytes' | 'dataBytes'>> {
    const { clock, timers } = this.#deps.env;
    if (clock.monotonicMs() >= this.#dueMs) {
      const measured = this.#measure();
      this.#first ??= Promise.race([measured, sleep(timers, firstWaitMs)]);
    }
    await this.#first;
    const space = this.#space?.last;
    return { diskTotalBytes: space?.size ?? 0, diskFreeBytes: space?.free ?? 0, dataBytes: this.#dataBytes };
  }

  async #measure(): Promise<void> {
    const { env, store, log } = this.#deps;
    this.#dueMs = Number.POSITIVE_INFINITY;
    try {
      [this.#dataBytes] = await Promise.all([store.sizeBytes(), this.#space?.poll()]);
    } catch (error) {
      log.warn({ error }, 'cannot measure the size of the data directory');
    }
    this.#dueMs = env.clock.monotonicMs() + measureEveryMs;
  }
}
