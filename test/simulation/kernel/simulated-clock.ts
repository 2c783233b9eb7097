/**
 * The clocks of one simulated machine, which outlive its processes. Both clocks drift. The wall clock also has an offset, and can
 * jump or stall. Both clocks stop while a virtual machine is paused.
 */

import type { Clock } from '../../../src/env/env.ts';
import type { Scheduler } from './scheduler.ts';

/** The start of virtual time (a day in 2026), in microseconds since 1970. */
export const epochMicros = 1_780_000_000_000_000;

export class SimulatedClock implements Clock {
  readonly #scheduler: Scheduler;
  readonly #rate: number;
  #wallOffsetMicros: number;
  #stoppedAtMicros: number | undefined;
  #errorMicrosMax = 0;
  #frozenAtMicros: number | undefined;
  #frozenMicros = 0;
  /** What the wall clock showed just before each time that it was set. */
  readonly #peaks: { readonly atMs: number; readonly wallMicros: number }[] = [];

  constructor(
    scheduler: Scheduler,
    options: { readonly wallOffsetMicros: number; readonly driftPpm: number },
  ) {
    this.#scheduler = scheduler;
    this.#rate = 1 + options.driftPpm / 1_000_000;
    this.#wallOffsetMicros = options.wallOffsetMicros;
    this.#noteError();
  }

  /** The largest wall clock error since the last `forgetErrors`. */
  get errorMicrosMax(): number {
    this.#noteError();
    return this.#errorMicrosMax;
  }

  forgetErrors(): void {
    this.#errorMicrosMax = 0;
    this.#noteError();
  }

  monotonicMs(): number {
    return (this.#runMicros * this.#rate) / 1000;
  }

  /** Has millisecond resolution, like Node's wall clock. */
  wallMicros(): number {
    const micros = this.#stoppedAtMicros ?? this.#runningWallMicros();
    return Math.floor(micros / 1000) * 1000;
  }

  /** Returns the latest time that the wall clock has shown since the virtual time `sinceMs`. */
  wallMicrosMax(sinceMs: number): number {
    const peaks = this.#peaks.filter(({ atMs }) => atMs >= sinceMs);
    return Math.max(this.wallMicros(), ...peaks.map(({ wallMicros }) => wallMicros));
  }

  /** Converts a duration on this clock to virtual time. */
  worldMicros(micros: number): number {
    return micros / this.#rate;
  }

  jump(byMicros: number): void {
    this.#notePeak();
    this.#noteError();
    this.#wallOffsetMicros += byMicros;
    if (this.#stoppedAtMicros !== undefined) this.#stoppedAtMicros += byMicros;
    this.#noteError();
  }

  /** Stops the wall clock until `goOn`. It then stays behind until `repair`. */
  stall(): void {
    this.#stoppedAtMicros ??= this.#runningWallMicros();
  }

  goOn(): void {
    if (this.#stoppedAtMicros === undefined) return;
    this.#noteError();
    this.#wallOffsetMicros += this.#stoppedAtMicros - this.#runningWallMicros();
    this.#stoppedAtMicros = undefined;
  }

  /** Stops both clocks until `thaw`. The wall clock then stays behind until `repair`. */
  freeze(): void {
    this.#frozenAtMicros ??= this.#scheduler.nowMicros;
  }

  thaw(): void {
    this.#frozenMicros = this.#scheduler.nowMicros - this.#runMicros;
    this.#frozenAtMicros = undefined;
    this.#noteError();
  }

  /** The total duration of the freezes that have ended. */
  get frozenMicros(): number {
    return this.#frozenMicros;
  }

  get #runMicros(): number {
    return (this.#frozenAtMicros ?? this.#scheduler.nowMicros) - this.#frozenMicros;
  }

  /** Corrects the wall clock. */
  repair(): void {
    this.#notePeak();
    this.#noteError();
    this.#stoppedAtMicros = undefined;
    this.#wallOffsetMicros += epochMicros + this.#scheduler.nowMicros - this.#runningWallMicros();
  }

  #notePeak(): void {
    this.#peaks.push({ atMs: this.#scheduler.nowMicros / 1000, wallMicros: this.wallMicros() });
  }

  /** The error is linear between changes, so its maximum occurs at a change. */
  #noteError(): void {
    const shown = this.#stoppedAtMicros ?? this.#runningWallMicros();
    const error = Math.abs(shown - epochMicros - this.#scheduler.nowMicros);
    this.#errorMicrosMax = Math.max(this.#errorMicrosMax, error);
  }

  #runningWallMicros(): number {
    return epochMicros + Math.round(this.#runMicros * this.#rate) + this.#wallOffsetMicros;
  }
}
