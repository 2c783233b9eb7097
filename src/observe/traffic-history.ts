/** The last 15 minutes of a node's client traffic, so that the console's charts are full as soon as they open. */

import type { ClientOperations } from './client-operations.ts';

interface TrafficTotals {
  readonly uptimeMs: number;
  readonly reads: number;
  readonly writes: number;
  readonly errors: number;
  /** The cumulative count of each latency bucket. */
  readonly latencyCounts: number[];
}

const intervalMs = 5_000;
const historyMs = 15 * 60_000;

export class TrafficHistory {
  readonly #operations: ClientOperations;
  #samples: readonly TrafficTotals[] = [];

  constructor(operations: ClientOperations) {
    this.#operations = operations;
  }

  /** Oldest first. */
  get samples(): readonly TrafficTotals[] {
    return this.#samples;
  }

  /** Takes a sample if one is due. */
  observe(uptimeMs: number): void {
    const last = this.#samples.at(-1);
    if (last !== undefined && uptimeMs - last.uptimeMs < intervalMs) return;
    const { reads, writes, errors, latency } = this.#operations;
    const latencyCounts = latency.buckets().map(({ count }) => count);
    const kept = this.#samples.filter((sample) => uptimeMs - sample.uptimeMs <= historyMs);
    this.#samples = [...kept, { uptimeMs, reads, writes, errors, latencyCounts }];
  }
}
