/** A one-way link between two hosts, which delays or blocks traffic. */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import type { NetworkWeather } from '../plan/seed-plan.ts';
import type { Bottleneck } from './bottleneck.ts';

/** 1 Gbit/s. */
const bytesPerMicro = 125;

export class SimulatedLink {
  readonly from: string;
  readonly to: string;
  readonly random: SeededRandom;
  blocked = false;
  extraMicros = 0;
  /** The constant delay between two regions. */
  distanceMicros = 0;
  bottleneck: Bottleneck | undefined;
  /** If true, there are no random losses or delays. */
  calm = false;
  /** The cause of the last message's extra delay, for the trace. */
  late: string | undefined;
  readonly #weather: NetworkWeather;

  constructor(from: string, to: string, weather: NetworkWeather, random: SeededRandom) {
    this.from = from;
    this.to = to;
    this.#weather = weather;
    this.random = random;
  }

  /** The bytes in flight above which the sender gets backpressure. */
  get sendBytesMax(): number {
    return this.#weather.sendBytesMax ?? 1024 * 1024;
  }

  /** The maximum latency of a small message on a healthy link. */
  get usualMicros(): number {
    return this.#weather.latencyMax + this.distanceMicros;
  }

  /** Returns a random delay for `bytes`, including any TCP retransmission. */
  delayMicros(bytes: number): number {
    const { latencyMin, latencyMax, lossPercent, retransmitMicros, spikePercent, spikeMicros } =
      this.#weather;
    let micros =
      this.random.between(latencyMin, latencyMax) + this.extraMicros + Math.floor(bytes / bytesPerMicro);
    micros += this.distanceMicros + (this.bottleneck?.delayMicros(bytes) ?? 0);
    this.late = this.extraMicros > 0 || this.bottleneck !== undefined ? 'slow link' : undefined;
    if (this.calm) return micros;
    const chance = this.random.below(100);
    if (chance < lossPercent) {
      micros += retransmitMicros;
      this.late = 'retransmitted';
    } else if (chance < lossPercent + spikePercent) {
      micros += this.random.below(spikeMicros + 1);
      this.late = 'spike';
    }
    return micros;
  }

  /** Randomly decides whether this frame resets the stream. */
  breaks(): boolean {
    return (
      !this.calm &&
      this.#weather.resetPerTenThousand > 0 &&
      this.random.below(10_000) < this.#weather.resetPerTenThousand
    );
  }

  /** Returns the delay until TCP retransmits on a link that was blocked. */
  retryMicros(): number {
    return this.random.below(this.#weather.retransmitMicros + 1);
  }
}

/** `220.3 ms under way (retransmitted)` */
export function travelText(micros: number, why: string | undefined): string {
  return `${(micros / 1000).toFixed(1)} ms in flight${why === undefined ? '' : ` (${why})`}`;
}
