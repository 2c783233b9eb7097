/** The simulated time, timers and randomness of one process. Its timers never fire after the process ends. */

import type { Env, Random, Timer, Timers } from '../../../src/env/env.ts';
import type { RarePath } from '../../../src/env/rare-path.ts';
import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { eventKind, type World } from '../world/world.ts';
import type { EventOwner, SimulatedEvent } from './scheduler.ts';
import type { SimulatedClock } from './simulated-clock.ts';

export interface SimulatedEnvOptions {
  readonly owner: EventOwner;
  readonly clock: SimulatedClock;
  readonly random: SeededRandom;
  /** Returns how often a fault injection point triggers. */
  readonly rarePathPercent: (path: RarePath) => number;
}

/** Node timers can fire up to a millisecond early, as measured by the high-resolution clock. */
const earlyMicrosMax = 900;
const lateMicrosMax = 300;
/** The longest that one event-loop iteration takes. */
const tickMicrosMax = 60;

export class SimulatedEnv implements Env {
  readonly clock: SimulatedClock;
  readonly timers: Timers;
  readonly random: Random;
  readonly rarePath: (path: RarePath) => boolean;
  readonly #world: World;
  readonly #owner: EventOwner;
  readonly #random: SeededRandom;
  #tickAtMicros = -1;

  constructor(world: World, options: SimulatedEnvOptions) {
    const { owner, clock, random, rarePathPercent } = options;
    this.#world = world;
    this.#owner = owner;
    this.#random = random;
    this.clock = clock;
    this.timers = {
      after: (delayMs, task) => this.#after(delayMs, task),
      every: (intervalMs, task) => this.#every(intervalMs, task),
      endOfTick: (task) => this.#endOfTick(task),
    };
    this.random = {
      fraction: () => random.next() / 0x1_0000_0000,
      id53: () => (random.next() & 0x1f_ffff) * 0x1_0000_0000 + Math.max(1, random.next()),
    };
    this.rarePath = (path) => {
      const percent = rarePathPercent(path);
      return percent > 0 && random.percent(percent);
    };
  }

  #after(delayMs: number, task: () => void): Timer {
    const { scheduler } = this.#world;
    let event: SimulatedEvent;
    const set = (dueMicros: number): void => {
      const { frozenMicros } = this.clock;
      event = scheduler.at(dueMicros, this.#owner, eventKind.timer, () => {
        // The time for which the clock was frozen doesn't count.
        if (this.clock.frozenMicros === frozenMicros) task();
        else set(dueMicros + this.clock.frozenMicros - frozenMicros);
      });
    };
    set(this.#dueMicros(delayMs));
    return { cancel: () => scheduler.cancel(event) };
  }

  #every(intervalMs: number, task: () => void): Timer {
    let cancelled = false;
    const run = (): void => {
      task();
      if (!cancelled) timer = this.#after(intervalMs, run);
    };
    let timer = this.#after(intervalMs, run);
    return {
      cancel: () => {
        cancelled = true;
        timer.cancel();
      },
    };
  }

  #dueMicros(delayMs: number): number {
    // Node truncates delays to whole milliseconds, and uses 1 ms for any delay out of range.
    const wholeMs = delayMs >= 1 && delayMs <= 0x7fff_ffff ? Math.trunc(delayMs) : 1;
    const micros = wholeMs * 1000 - this.#random.below(earlyMicrosMax) + this.#random.below(lateMicrosMax);
    return this.#world.scheduler.nowMicros + this.clock.worldMicros(micros);
  }

  /** Tasks queued in one tick run in order at the same instant, and promises settle between them. */
  #endOfTick(task: () => void): void {
    const { scheduler } = this.#world;
    if (this.#tickAtMicros <= scheduler.nowMicros) {
      this.#tickAtMicros = scheduler.nowMicros + 1 + this.#random.below(tickMicrosMax);
    }
    scheduler.at(this.#tickAtMicros, this.#owner, eventKind.tick, task);
  }
}
