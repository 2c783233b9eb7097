/**
 * Sets the rate of background work. An idle node runs it at full rate. As client load grows, the rate falls toward a nonzero
 * minimum, starting with the lowest-priority class.
 *
 * Load ranges from 0 (idle) to 1, and is the larger of two measures: in-flight requests and event-loop delay. It rises immediately
 * and decays slowly, so that background work stays throttled between bursts.
 *
 * Invariants (test/property/background.test.ts): more load never raises a rate. No class gets a larger share than a higher-priority
 * class, or less than the minimum. With no load and no waiting work, every class returns to its full rate.
 */

import { assert } from '../../core/assert.ts';
import { type BackgroundClass, backgroundClasses } from '../../core/rate-limit/throttle.ts';

export interface NodeLoad {
  /** The number of client requests in flight, and the admission limit. */
  readonly requestsInFlight: number;
  readonly requestsInFlightMax: number;
  readonly eventLoopDelayMs: number;
  /** The classes that have work waiting for tokens. */
  readonly waiting: readonly BackgroundClass[];
}

/** The fraction of its full rate that each class may use. */
export type BackgroundShares = Readonly<Record<BackgroundClass, number>>;

export interface BackgroundGovernorOptions {
  /** The minimum share, above 0. Defaults to 0.05, because starving background work is worse than slowing requests. */
  readonly shareMin?: number;
}

/** The fraction of the admission limit that counts as full load. A node saturates long before it reaches that limit. */
const requestsFullLoad = 0.25;
/** The largest event-loop delay that counts as idle, so that background work itself doesn't count as load. */
const delayMsIdle = 3;
/** The event-loop delay that counts as full load. It's low because each request incurs this delay several times. */
const delayMsFull = 25;
/** How long the load estimate takes to decay by half. */
const halfLifeMs = 1_000;

/** The load range over which each class drops from its full rate to the minimum. */
const yields: Readonly<Record<BackgroundClass, { readonly from: number; readonly to: number }>> = {
  urgent: { from: 0.4, to: 1 },
  comparison: { from: 0.2, to: 0.7 },
  scan: { from: 0.1, to: 0.6 },
  rebuild: { from: 0, to: 0.5 },
};

/** While a class has work waiting, this much is added to the load of each lower-priority class, to slow those classes down. */
const loadOfWaiting = 0.3;

export class BackgroundGovernor {
  readonly #shareMin: number;
  #load = 0;
  #waiting: readonly BackgroundClass[] = [];
  #atMs: number;

  constructor({ shareMin = 0.05 }: BackgroundGovernorOptions, nowMs: number) {
    assert(shareMin > 0 && shareMin <= 1, 'shareMin must be in (0, 1]');
    this.#shareMin = shareMin;
    this.#atMs = nowMs;
  }

  /** The current load, from 0 (idle) to 1 (full load). */
  get load(): number {
    return this.#load;
  }

  /** Records a load sample at the monotonic time `nowMs`, and returns the new shares. */
  observe(load: NodeLoad, nowMs: number): BackgroundShares {
    const faded = this.#load * 0.5 ** (Math.max(0, nowMs - this.#atMs) / halfLifeMs);
    this.#atMs = nowMs;
    this.#load = Math.max(faded, this.#measure(load));
    this.#waiting = load.waiting;
    return this.shares;
  }

  get shares(): BackgroundShares {
    const shares = { urgent: 1, comparison: 1, scan: 1, rebuild: 1 };
    let load = this.#load;
    for (const kind of backgroundClasses) {
      shares[kind] = this.#share(kind, load);
      if (this.#waiting.includes(kind)) load += loadOfWaiting;
    }
    return shares;
  }

  #measure({ requestsInFlight, requestsInFlightMax, eventLoopDelayMs }: NodeLoad): number {
    const requests = requestsInFlight / (requestsInFlightMax * requestsFullLoad);
    const delay = (eventLoopDelayMs - delayMsIdle) / (delayMsFull - delayMsIdle);
    return clamp(Math.max(requests, delay), 0, 1);
  }

  #share(kind: BackgroundClass, load: number): number {
    const { from, to } = yields[kind];
    const yielded = clamp((load - from) / (to - from), 0, 1);
    return 1 - (1 - this.#shareMin) * yielded;
  }
}

function clamp(value: number, least: number, most: number): number {
  return Math.min(most, Math.max(least, value));
}
