/** Decides which region a client uses. Every client library runs the cases in clients/conformance/failover-policy.json. */

import { usableRegions } from './failover.ts';

/** The state of a node that responded to a probe. */
export interface NodeHealth {
  readonly region: string;
  readonly ready: boolean;
  /** The node's largest replication lag. It is infinite if a lag is unproven. */
  readonly lagMs: number;
}

const SWITCH_AFTER_MS = 2000;
const RETURN_AFTER_MS = 60_000;
const LAG_MS_MAX = 30_000;

export class FailoverPolicy {
  region: string;
  /** True if the current region has no ready node, and another region is about to take over. */
  isSwitching = false;
  readonly #home: string;
  readonly #regions: readonly string[];
  #downSinceMs: number | undefined;
  #healthySinceMs: number | undefined;

  constructor(home: string, failover: readonly string[]) {
    this.region = home;
    this.#home = home;
    this.#regions = [home, ...failover];
  }

  /** Takes the responses to one round of probes. */
  observe(nowMs: number, nodes: readonly NodeHealth[]): void {
    const ready = nodes.filter((node) => node.ready);
    const usable = usableRegions(this.#regions, nodes);
    const isHomeHealthy =
      usable.includes(this.#home) &&
      ready.every(({ region, lagMs }) => region !== this.#home || lagMs < LAG_MS_MAX);
    this.#healthySinceMs = isHomeHealthy ? (this.#healthySinceMs ?? nowMs) : undefined;
    this.#downSinceMs ??= nowMs;
    if (nowMs - (this.#healthySinceMs ?? nowMs) >= RETURN_AFTER_MS) this.region = this.#home;
    else if (!usable.includes(this.region) && nowMs - this.#downSinceMs >= SWITCH_AFTER_MS)
      this.region = usable[0] ?? this.region;
    // The two seconds don't run while no region is usable, because the client's own network may be down.
    this.isSwitching = usable.length > 0 && !usable.includes(this.region);
    if (!this.isSwitching) this.#downSinceMs = undefined;
  }
}
