import { TokenBucket } from '../core/rate-limit/token-bucket.ts';
import { sleep } from './async.ts';
import type { Env } from './env.ts';

/** Limits work to an average rate. One operation may cost more than a second's allowance, which delays later operations. */
export class RateLimiter {
  readonly #env: Pick<Env, 'clock' | 'timers'>;
  readonly #bucket: TokenBucket;

  constructor(env: Pick<Env, 'clock' | 'timers'>, ratePerSecond: number) {
    this.#env = env;
    this.#bucket = new TokenBucket({ ratePerSecond }, env.clock.monotonicMs());
  }

  /** Takes `cost` tokens from the bucket. Resolves when the balance is no longer negative, or when `signal` is aborted. */
  async take(cost: number, signal?: AbortSignal): Promise<void> {
    const { clock, timers } = this.#env;
    this.#bucket.charge(cost, clock.monotonicMs());
    while (!signal?.aborted) {
      const waitMs = this.#bucket.waitMs(clock.monotonicMs());
      if (waitMs === 0) return;
      await sleep(timers, waitMs, signal);
    }
  }
}
