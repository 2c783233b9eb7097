/**
 * Tracks the time of the last repair by a hint or by anti-entropy. Inspecting every key takes longer than repairing them, so this
 * clock measures when the replicas converged, and a later inspection confirms that they did.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import type { RealCluster } from '../support/clusters/real-cluster.ts';
import { Loops } from '../support/loops.ts';

const everyMs = 250;
const counters = ['kindred_hints_replayed_total', 'kindred_comparison_repaired_keys_total'] as const;

export class RepairClock {
  readonly #fromMs = performance.now();
  readonly #loops: Loops;
  #lastMs = this.#fromMs;

  constructor(cluster: RealCluster) {
    const counts: number[] = [];
    this.#loops = new Loops(cluster.nodes.length, async (index, poll) => {
      const node = cluster.node(index);
      const samples = await node.metrics().catch(() => undefined);
      // A missed poll must not be mistaken for a repair.
      if (samples !== undefined) {
        const count = counters.reduce((sum, name) => sum + samples.sum(name), 0);
        if (poll > 0 && count !== (counts[index] ?? 0)) this.#lastMs = performance.now();
        counts[index] = count;
      }
      await sleep(everyMs);
    });
  }

  /** Returns the time from the start until the last observed repair, or 0 if there was none. */
  async stop(): Promise<number> {
    // Allow one more poll, which sees the last repair.
    await sleep(everyMs);
    await this.#loops.stop();
    return this.#lastMs - this.#fromMs;
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#loops.stop();
  }
}
