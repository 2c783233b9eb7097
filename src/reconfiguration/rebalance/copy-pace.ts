/**
 * The pace of copying while clients use the cluster. The background throttle slows work down only when the event loop runs late,
 * and by then clients wait. So a node that sees clients copies at a steady rate.
 */

import type { CopyRequest } from '../../core/cluster-map/copy-sources.ts';
import { yieldToEventLoop } from '../../env/async.ts';
import type { Env } from '../../env/env.ts';
import { RateLimiter } from '../../env/rate-limiter.ts';

export interface CopyPaceDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  readonly peers: { readonly clientCallsServed: number };
  /** See `background.keys_per_second`. */
  readonly keysPerSecond: number;
}

/** Records a second in units of `keysPerSecond`. With the default, a million records reach a new node in 45 s. */
const urgentFactor = 2.2;
/** When a node leaves, all others copy at the same time, and each of them gets only a part. */
const usualFactor = 0.7;
/** With fewer calls a second the cluster counts as idle. Nodes make some for themselves, such as asking how far a change is. */
const callsPerSecondIdle = 50;
/** Calls are counted for at least this long. */
const sampleMs = 250;
/**
 * Records that all workers together store in one event-loop iteration. More would delay clients. The node would take that for
 * load, and slow the copy down to the minimum.
 */
const recordsPerTick = 128;

export class CopyPace {
  readonly #deps: CopyPaceDependencies;
  readonly #limiter: RateLimiter;
  readonly #signal: AbortSignal;
  #sample: { readonly atMs: number; readonly calls: number };
  /** True until calls have been counted for the first time. */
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
    this.#limiter = new RateLimiter(env, keysPerSecond * (isUrgent ? urgentFactor : usualFactor));
    this.#signal = signal;
    this.#sample = { atMs: env.clock.monotonicMs(), calls: peers.clientCallsServed };
  }

  /** Waits until records may be stored, and returns how many of the `wanted` ones. It may return 0 after an abort. */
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
    if (this.#seesClients()) await this.#limiter.take(recordsPerTick, this.#signal);
    this.#budget = recordsPerTick;
    this.#refilling = undefined;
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
