/** The clock of `kindred test-server`, which tests can advance, and the requests that advance it. */

import type { Clock } from '../../env/env.ts';

const yearMs = 365 * 86_400_000;
/** Keeps timestamps below 2^53 microseconds, even for a key that expires 100 years after the last advance. */
const skippedMsMax = 100 * yearMs;

export type ControlReply = { readonly ok: true } | { readonly error: string };

/** The monotonic clock keeps its real pace, so advancing this clock doesn't time out the requests in flight. */
export class TestClock implements Clock {
  readonly #real: Clock;
  #skippedMs = 0;

  constructor(real: Clock) {
    this.#real = real;
  }

  monotonicMs(): number {
    return this.#real.monotonicMs();
  }

  wallMicros(): number {
    return this.#real.wallMicros() + this.#skippedMs * 1000;
  }

  skippedMs(): number {
    return this.#skippedMs;
  }

  /** Executes one line of standard input. An invalid line leaves the clock unchanged. */
  execute(line: string): ControlReply {
    const { advanceMs, ...others } = parseObject(line);
    if (advanceMs === undefined || Object.keys(others).length > 0)
      return { error: 'invalid request: send one JSON object per line, such as {"advanceMs":60000}' };
    if (typeof advanceMs !== 'number' || advanceMs < 0)
      return { error: 'advanceMs must be a number of milliseconds, 0 or greater' };
    // Add one millisecond, because a replica underestimates the age of a linearizable key by that much.
    // Otherwise, a test could advance the clock by exactly a key's TTL and find that the key hasn't expired.
    const skippedMs = this.#skippedMs + Math.ceil(advanceMs) + 1;
    if (skippedMs > skippedMsMax)
      return { error: 'advanceMs is too large: the clock can advance by at most 100 years in total' };
    this.#skippedMs = skippedMs;
    return { ok: true };
  }
}

/** Returns an empty object if the line is not a JSON object. */
function parseObject(line: string): Record<string, unknown> {
  try {
    return { ...JSON.parse(line) };
  } catch {
    return {};
  }
}
