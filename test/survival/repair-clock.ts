/**
 * Tracks the time of the last repair by a hint or by anti-entropy. Inspecting every key takes longer than repairing them, so this
 * clock measures when the replicas converged, and a later inspection confirms that they did.
 */

import { pause } from '../chaos/program.ts';
import type { SurvivalCluster } from './survival-cluster.ts';

const everyMs = 250;
const counters = ['kindred_hints_replayed_total', 'kindred_comparison_repaired_keys_total'] as const;

export class RepairClock {
  readonly #cluster: SurvivalCluster;
  readonly #fromMs: number;
  #lastMs: number | undefined;
  #stopped = false;
  #running: Promise<void> = Promise.resolve();

  /** Starts polling, and measures from `fromMs` (a `performance.now()` time). */
  constructor(cluster: SurvivalCluster, fromMs: number) {
    this.#cluster = cluster;
    this.#fromMs = fromMs;
  }

  start(): void {
    this.#running = this.#watch();
  }

  /** Returns the time from the start until the last observed repair, or 0 if there was none. */
  async stop(): Promise<number> {
    this.#stopped = true;
    await this.#running;
    return this.#lastMs === undefined ? 0 : this.#lastMs - this.#fromMs;
  }

  async #watch(): Promise<void> {
    const before = await this.#counts();
    while (!this.#stopped) {
      await pause(everyMs);
      for (const [node, count] of await this.#counts()) {
        // A lower count means that the node restarted.
        if (count !== (before.get(node) ?? 0)) this.#lastMs = performance.now();
        before.set(node, count);
      }
    }
  }

  /** Skips nodes that don't respond, so that a missed poll is not mistaken for a repair. */
  async #counts(): Promise<Map<string, number>> {
    const counts = new Map<string, number>();
    await Promise.all(
      this.#cluster.nodes.map(async (node) => {
        const samples = await this.#cluster.metricsOf(node).catch(() => undefined);
        if (samples === undefined) return;
        counts.set(
          node.id,
          counters.reduce((sum, name) => sum + samples.sum(name), 0),
        );
      }),
    );
    return counts;
  }
}
