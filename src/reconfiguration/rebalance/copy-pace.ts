/**
 * The pace of copying while clients use the cluster. The background throttle slows work down only when the event loop runs late,
 * and by then clients wait. So a node that sees clients copies at a steady rate.
 */

import { TokenBucket } from '../../core/rate-limit/token-bucket.ts';
import type { Env } from '../../env/env.ts';

export interface CopyPaceDependencies {
  readonly env: Pick<Env, 'clock' | 'timers'>;
  /** How many calls other nodes have made on behalf of clients since the start. */
  readonly clientCalls: () => number;
  /** Called while it waits. True ends the wait. */
  readonly isStopped: () => boolean;
}

export interface CopyPaceOptions {
  /** See `background.keys_per_second`. */
  readonly keysPerSecond: number;
  /** Whether the node lacks all of its keys: it joins, or has lost its store. No quorum waits for it then. */
  readonly isUrgent: boolean;
}

/** Records a second in units of `keysPerSecond`. With the default, a million records reach a new node in 45 s. */
const urgentFactor = 2.2;
/** When a node leaves, all others copy at the same time, and each of them gets only a part. */
const usualFactor = 0.7;
/** With fewer calls a second the cluster counts as idle. Nodes make some for themselves, such as asking how far a change is. */
const callsPerSecondIdle = 50;
/** Calls are counted for this long. A wait also notices within this time that it has ended. */
const lookMs = 250;

export class CopyPace {
  readonly #deps: CopyPaceDependencies;
  readonly #tokens: TokenBucket;
  #look: { readonly atMs: number; readonly calls: number };
  /** True until calls have been counted for the first time. */
  #hasClients = true;

  constructor(dependencies: CopyPaceDependencies, { keysPerSecond, isUrgent }: CopyPaceOptions) {
    this.#deps = dependencies;
    const atMs = dependencies.env.clock.monotonicMs();
    const ratePerSecond = keysPerSecond * (isUrgent ? urgentFactor : usualFactor);
    this.#tokens = new TokenBucket({ ratePerSecond }, atMs);
    this.#look = { atMs, calls: dependencies.clientCalls() };
  }

  /** Resolves when so many records may be stored, in a later turn of the event loop. */
  async nextTurn(records: number): Promise<void> {
    const { env, isStopped } = this.#deps;
    await new Promise<void>((resolve) => env.timers.endOfTick(resolve));
    while (this.#seesClients() && !isStopped()) {
      const nowMs = env.clock.monotonicMs();
      const waitMs = this.#tokens.waitMs(nowMs);
      if (waitMs === 0) return this.#tokens.charge(records, nowMs);
      await new Promise<void>((resolve) => env.timers.after(Math.min(waitMs, lookMs), resolve));
    }
  }

  #seesClients(): boolean {
    const { env, clientCalls } = this.#deps;
    const atMs = env.clock.monotonicMs();
    const passedMs = atMs - this.#look.atMs;
    if (passedMs < lookMs) return this.#hasClients;
    const calls = clientCalls();
    this.#hasClients = (1_000 * (calls - this.#look.calls)) / passedMs >= callsPerSecondIdle;
    this.#look = { atMs, calls };
    return this.#hasClients;
  }
}
