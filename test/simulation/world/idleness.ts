/**
 * Detects when the nodes have no client requests, repairs or peer calls in flight. With regions, an anti-entropy exchange takes so
 * long that all nodes are almost never idle at once. The same can happen in a large cluster whose frames are often late. It's then
 * enough that each node has been idle, which still exposes any leak.
 */

import type { RestingNode } from '../../checkers/resources-at-rest.ts';
import type { SimulatedProcess } from './simulated-process.ts';

const busyGauges = ['requests_in_flight', 'repairs_pending', 'peer_calls_in_flight'] as const;

export class Idleness {
  readonly #processes: ReadonlyMap<string, SimulatedProcess>;
  readonly #isOneByOne: boolean;
  /** The gauges of the nodes that were idle during the latest wait. */
  #idle = new Map<string, RestingNode['gauges']>();

  constructor(processes: ReadonlyMap<string, SimulatedProcess>, isOneByOne: boolean) {
    this.#processes = processes;
    this.#isOneByOne = isOneByOne;
  }

  /** Returns the condition for one wait. Once `isOverdue` returns true, the nodes need not be idle at the same time. */
  awaited(isOverdue: () => boolean): () => boolean {
    const idle = new Map<string, RestingNode['gauges']>();
    this.#idle = idle;
    return () => {
      const isOneByOne = this.#isOneByOne || isOverdue();
      if (!isOneByOne) idle.clear();
      for (const { id, node } of this.#processes.values()) {
        if (idle.has(id)) continue;
        const gauges = node?.snapshot.gauges;
        if (gauges === undefined || busyGauges.every((gauge) => gauges[gauge] === 0))
          idle.set(id, gauges ?? {});
        else if (!isOneByOne) return false;
      }
      return idle.size === this.#processes.size;
    };
  }

  /** Returns each node's gauges from the latest wait, for `resources-at-rest`. */
  resting(nodes: readonly string[]): readonly RestingNode[] {
    return nodes.map((node) => ({ node, gauges: this.#idle.get(node) ?? {} }));
  }
}
