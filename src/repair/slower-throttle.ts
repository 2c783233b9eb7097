/** A maximum rate that an operator asks for, in addition to the node's own. */

import type { Throttle } from '../core/rate-limit/throttle.ts';
import { TokenBucket } from '../core/rate-limit/token-bucket.ts';
import type { Env } from '../env/env.ts';

/** Work that waits for its rate notices within this time that it was cancelled, or that the node is stopping. */
const cancelMs = 200;

/** `costOf`: what the rate counts, keys or bytes. Cancelled work stops waiting. */
export function slowerThrottle(
  throttle: Throttle,
  env: Env,
  ratePerSecond: number,
  costOf: (keys: number, bytes: number) => number,
  isCancelled: () => boolean,
): Throttle {
  const bucket = new TokenBucket({ ratePerSecond }, env.clock.monotonicMs());
  return {
    async take(keys, bytes) {
      await throttle.take(keys, bytes);
      bucket.charge(costOf(keys, bytes), env.clock.monotonicMs());
      for (;;) {
        const waitMs = bucket.waitMs(env.clock.monotonicMs());
        if (waitMs === 0 || isCancelled()) return;
        await new Promise<void>((resolve) => {
          env.timers.after(Math.min(waitMs, cancelMs), resolve);
        });
      }
    },
  };
}
