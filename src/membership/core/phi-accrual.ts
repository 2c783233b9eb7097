/**
 * The phi accrual failure detector (Hayashibara, Défago, Yared, Katayama, SRDS 2004). Phi is -log10 of the probability that the
 * next heartbeat arrives even later than now, given the previous intervals. The normal distribution is approximated as in Akka's
 * PhiAccrualFailureDetector, by a logistic function of a cubic:
 *
 *   y = (t - mean - acceptable pause) / deviation        x = y (1.5976 + 0.070566 y^2)        phi = log10(1 + e^x)
 *
 * Akka computes e^-x and divides, which can underflow or overflow. This form is equivalent and avoids both.
 */

import { assert } from '../../core/assert.ts';

export interface PhiAccrualOptions {
  /** The configured heartbeat interval. It serves as the initial estimate of the mean. */
  readonly intervalMs: number;
  /** The number of heartbeat intervals to keep as samples. Default 1,000. */
  readonly samplesMax?: number;
  /** The minimum standard deviation. Without it, one brief delay would make a peer with low jitter suspect. Default 100 ms. */
  readonly deviationMsMin?: number;
  /** The maximum standard deviation, so that jitter can't delay detection indefinitely. Default: unlimited. */
  readonly deviationMsMax?: number;
}

/** The upper limit on phi. Higher values add no information. */
export const phiMax = 1_000;

/** The suspicion level of one peer. All times are monotonic milliseconds. */
export class PhiAccrual {
  readonly #samples: Float64Array;
  readonly #deviationMsMin: number;
  readonly #deviationMsMax: number;
  #count = 0;
  #next = 0;
  #sum = 0;
  #squares = 0;
  /** The start of the current silence. */
  #heardMs: number;
  /** The arrival time of the last periodic heartbeat, or `undefined` if the current interval must not be sampled. */
  #regularMs: number | undefined;

  constructor(options: PhiAccrualOptions, nowMs: number) {
    const { intervalMs, samplesMax = 1_000, deviationMsMin = 100, deviationMsMax } = options;
    assert(samplesMax >= 2, 'a standard deviation needs at least two samples');
    assert(
      deviationMsMin > 0,
      'deviationMsMin must be positive, or every delay would be infinitely unlikely',
    );
    this.#samples = new Float64Array(samplesMax);
    this.#deviationMsMin = deviationMsMin;
    this.#deviationMsMax = Math.max(deviationMsMin, deviationMsMax ?? Number.POSITIVE_INFINITY);
    this.#heardMs = nowMs;
    // Like Akka, start with two artificial samples, at 75% and 125% of the configured interval.
    this.#add(intervalMs * 0.75);
    this.#add(intervalMs * 1.25);
  }

  /** Records a heartbeat. Only periodic (`regular`) ones are sampled, because on-demand ones have arbitrary timing. */
  heard(nowMs: number, regular: boolean): void {
    this.#heardMs = Math.max(this.#heardMs, nowMs);
    if (!regular) return;
    if (this.#regularMs !== undefined && nowMs >= this.#regularMs) this.#add(nowMs - this.#regularMs);
    this.#regularMs = nowMs;
  }

  /** Excludes the current interval from the samples, because the peer was down or suspected, or the stream is new. */
  interrupt(): void {
    this.#regularMs = undefined;
  }

  /** Restarts the silence measurement, because this process couldn't receive heartbeats until now. */
  restart(nowMs: number): void {
    this.interrupt();
    this.#heardMs = Math.max(this.#heardMs, nowMs);
  }

  silentMs(nowMs: number): number {
    return Math.max(0, nowMs - this.#heardMs);
  }

  get meanMs(): number {
    return this.#sum / this.#count;
  }

  /** Returns a value from 0 to `phiMax`. `pauseMs` is the extra delay to tolerate. */
  phi(nowMs: number, pauseMs: number): number {
    const mean = this.meanMs;
    const variance = Math.max(0, this.#squares / this.#count - mean * mean);
    const deviation = Math.min(this.#deviationMsMax, Math.max(this.#deviationMsMin, Math.sqrt(variance)));
    return phiOf((this.silentMs(nowMs) - mean - pauseMs) / deviation);
  }

  #add(intervalMs: number): void {
    if (this.#count === this.#samples.length) {
      const oldest = this.#samples[this.#next] ?? 0;
      this.#sum -= oldest;
      this.#squares -= oldest * oldest;
    } else this.#count++;
    this.#samples[this.#next] = intervalMs;
    this.#sum += intervalMs;
    this.#squares += intervalMs * intervalMs;
    this.#next = (this.#next + 1) % this.#samples.length;
    if (this.#next === 0) this.#addUp();
  }

  /** Recomputes the sums, so that rounding errors don't accumulate. */
  #addUp(): void {
    this.#sum = 0;
    this.#squares = 0;
    for (const sample of this.#samples) {
      this.#sum += sample;
      this.#squares += sample * sample;
    }
  }
}

/** Returns phi for a silence that is `y` standard deviations longer than expected. */
export function phiOf(y: number): number {
  if (Number.isNaN(y)) return 0;
  const x = y * (1.5976 + 0.070566 * y * y);
  // Keep the exponent nonpositive to avoid overflow.
  const nats = x > 0 ? x + Math.log1p(Math.exp(-x)) : Math.log1p(Math.exp(x));
  return Math.min(phiMax, nats / Math.LN10);
}
