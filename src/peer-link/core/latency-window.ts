/**
 * Tracks a peer's recent latency. The smoothed mean (weighted as in RFC 6298) ranks replicas. A high percentile over a short window
 * determines when to hedge a request (Dean and Barroso, "The Tail at Scale", 2013).
 */

import { assert } from '../../core/assert.ts';

export interface LatencyWindowOptions {
  /** The window size. The default of 256 samples is enough for a 95th percentile and cheap enough to sort periodically. */
  readonly samplesMax?: number;
  /** The maximum age of a sample, so that a slow period is eventually forgotten. Defaults to 10 s. */
  readonly ageMsMax?: number;
  /** The number of new samples after which the percentile is recomputed. Defaults to 256, because sorting is expensive. */
  readonly refreshEvery?: number;
}

/** The minimum number of samples for a meaningful tail estimate. */
const samplesForPercentile = 20;

export class LatencyWindow {
  readonly #samples: Float64Array;
  readonly #times: Float64Array;
  readonly #ageMsMax: number;
  readonly #refreshEvery: number;
  #count = 0;
  #next = 0;
  #smoothedMs: number | undefined;
  #percentile: { of: number; valueMs: number | undefined; atMs: number; fresh: number } | undefined;

  constructor(options: LatencyWindowOptions = {}) {
    const samplesMax = options.samplesMax ?? 256;
    assert(samplesMax >= 1, 'a latency window must hold at least one sample');
    this.#samples = new Float64Array(samplesMax);
    this.#times = new Float64Array(samplesMax);
    this.#ageMsMax = options.ageMsMax ?? 10_000;
    this.#refreshEvery = options.refreshEvery ?? 256;
  }

  /** Records a sample. `nowMs` is monotonic. */
  add(latencyMs: number, nowMs: number): void {
    this.#samples[this.#next] = latencyMs;
    this.#times[this.#next] = nowMs;
    this.#next = (this.#next + 1) % this.#samples.length;
    if (this.#count < this.#samples.length) this.#count++;
    this.#smoothedMs =
      this.#smoothedMs === undefined ? latencyMs : this.#smoothedMs + (latencyMs - this.#smoothedMs) / 8;
    if (this.#percentile !== undefined) this.#percentile.fresh++;
  }

  /** The smoothed mean latency, or `undefined` before the first sample. */
  get smoothedMs(): number | undefined {
    return this.#smoothedMs;
  }

  /**
   * Returns the latency in milliseconds at `fraction` (0 to 1), or `undefined` if there are fewer than 20 recent samples. The
   * result may lag by `refreshEvery` samples.
   */
  percentile(fraction: number, nowMs: number): number | undefined {
    assert(fraction >= 0 && fraction <= 1, 'a percentile must be a fraction between 0 and 1');
    const known = this.#percentile;
    if (
      known !== undefined &&
      known.of === fraction &&
      known.fresh < this.#refreshEvery &&
      nowMs - known.atMs < this.#ageMsMax / 10
    ) {
      return known.valueMs;
    }
    const recent: number[] = [];
    for (let i = 0; i < this.#count; i++) {
      if (nowMs - this.#times[i]! <= this.#ageMsMax) recent.push(this.#samples[i]!);
    }
    recent.sort((a, b) => a - b);
    const valueMs =
      recent.length < samplesForPercentile
        ? undefined
        : (recent[Math.min(recent.length - 1, Math.ceil(fraction * recent.length) - 1)] ?? recent[0]);
    this.#percentile = { of: fraction, valueMs, atMs: nowMs, fresh: 0 };
    return valueMs;
  }
}
