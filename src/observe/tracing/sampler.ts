/** Decides which requests to trace. See https://www.w3.org/TR/trace-context/ for the format of `traceparent`. */

import type { Random } from '../../env/env.ts';
import type { Sampling } from './tracing-options.ts';

/** Version 00 has exactly four fields, and later versions may append more. Version ff and all-zero IDs are invalid. */
const traceparentFormat =
  /^(?!ff|00.{54})[0-9a-f]{2}-(?!0{32})[0-9a-f]{32}-(?!0{16})[0-9a-f]{16}-[0-9a-f]{2}(?:$|-)/;

export function isTraceparent(text: string | undefined): text is string {
  return text !== undefined && traceparentFormat.test(text);
}

export class Sampler {
  readonly #random: Pick<Random, 'fraction'>;
  readonly #sampling: Sampling;
  /** The number of new traces to skip before the next sampled one. */
  #skipping: number;

  constructor(random: Pick<Random, 'fraction'>, sampling: Sampling) {
    this.#random = random;
    this.#sampling = sampling;
    this.#skipping = this.#nextGap();
  }

  /** `traceparent` must be valid. It is `undefined` for a request that starts a new trace. */
  samples(traceparent: string | undefined): boolean {
    if (traceparent === undefined) {
      if (this.#skipping-- > 0) return false;
      this.#skipping = this.#nextGap();
      return true;
    }
    const { followsParent, ratio } = this.#sampling;
    if (followsParent) return Number.parseInt(traceparent.charAt(54), 16) % 2 === 1;
    // Base the decision on the random part of the trace ID, so that all nodes make the same decision for one
    // trace.
    return Number.parseInt(traceparent.slice(21, 33), 16) >= (1 - ratio) * 2 ** 48;
  }

  /**
   * Returns the number of requests to skip, drawn from a geometric distribution. This is equivalent to one
   * random draw per request, but cheaper.
   */
  #nextGap(): number {
    const { ratio } = this.#sampling;
    if (ratio === 0) return Number.POSITIVE_INFINITY;
    return Math.floor(Math.log1p(-this.#random.fraction()) / Math.log1p(-ratio));
  }
}
