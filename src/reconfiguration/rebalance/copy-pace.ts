/**
 * Limits copying to a steady rate while clients are active. The background throttle is not enough, because it reacts only to
 * event-loop lag, and by then clients are already waiting.
 */

import type { CopyRequest } from '../../core/layout/copy-sources.ts';
import { TokenBucket } from '../../core/rate-limit/token-bucket.ts';
import { sleep, yieldToEventLoop } from '../../env/async.ts';
import type { Env } from '../../env/env.ts';
import type { Peers } from '../../membership/peers.ts';

export interface CopyPaceDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly peers: Peers;
  /** See `background.keys_per_second`. */
  readonly keysPerSecond: number;
}

/** The urgent copy rate, as a multiple of `keysPerSecond`. By default, a new node receives a million records in 45 s. */
const urgentFactor = 2.2;
/**
 * The normal copy rate, as a multiple of `keysPerSecond`. It can be lower than the urgent rate, because when a node leaves, all the
 * remaining nodes copy in parallel and their rates add up.
 */
const usualFactor = 0.7;
/** Below this request rate, the cluster counts as idle. The threshold leaves room for internal requests such as progress polls. */
const callsPerSecondIdle = 50;
/** The minimum window for measuring the request rate. */
const sampleMs = 250;
/**
 * The maximum number of records stored per event-loop iteration, across all workers. Storing more would cause event-loop lag, which
 * would delay clients and throttle the copy to its minimum rate.
 */
const recordsPerTick = 128;

export class CopyPace {
  readonly #deps: CopyPaceDependencies;
  readonly #tokens: TokenBucket;
  readonly #signal: AbortSignal;
  #sample: { readonly atMs: number; readonly calls: number };
  /** Whether clients are sending requests. Assumed true until the first measurement. */
  #hasClients = true;
  #budget = 0;
  #refilling: Promise<void> | undefined;

  constructor(
    dependencies: CopyPaceDependencies,
    { isUrgent }: Pick<CopyRequest, 'isUrgent'>,
    signal: AbortSignal,
  ) {
    const { env, peers, keysPerSecond } = dependencies;
    this.#deps = dependencies;
    const ratePerSecond = keysPerSecond * (isUrgent ? urgentFactor : usualFactor);
    this.#tokens = new TokenBucket({ ratePerSecond }, env.clock.monotonicMs());
    this.#signal = signal;
    this.#sample = { atMs: env.clock.monotonicMs(), calls: peers.clientCallsServed };
  }

  /** Waits until the rate limit allows more records, and returns how many, up to `wanted`. May return 0 after an abort. */
  async take(wanted: number): Promise<number> {
    while (this.#budget === 0 && !this.#signal.aborted) {
      this.#refilling ??= this.#refill();
      await this.#refilling;
    }
    const granted = Math.min(wanted, this.#budget);
    this.#budget -= granted;
    return granted;
  }

  async #refill(): Promise<void> {
    await yieldToEventLoop(this.#deps.env.timers);
    await this.#waitForTokens();
    this.#budget = recordsPerTick;
    this.#refilling = undefined;
  }

  /** Sleeps in short intervals, so that the wait can end as soon as clients go idle and the rate limit no longer applies. */
  async #waitForTokens(): Promise<void> {
    const { clock, timers } = this.#deps.env;
    while (this.#seesClients() && !this.#signal.aborted) {
      const waitMs = this.#tokens.waitMs(clock.monotonicMs());
      if (waitMs === 0) return this.#tokens.charge(recordsPerTick, clock.monotonicMs());
      await sleep(timers, Math.min(waitMs, sampleMs), this.#signal);
    }
  }

  #seesClients(): boolean {
    const atMs = this.#deps.env.clock.monotonicMs();
    const passedMs = atMs - this.#sample.atMs;
    if (passedMs < sampleMs) return this.#hasClients;
    const calls = this.#deps.peers.clientCallsServed;
    this.#hasClients = (1_000 * (calls - this.#sample.calls)) / passedMs >= callsPerSecondIdle;
    this.#sample = { atMs, calls };
    return this.#hasClients;
  }
}
