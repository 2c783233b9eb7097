/** Advances virtual time until a condition holds. */

import type { EventOwner, Scheduler } from './kernel/scheduler.ts';
import { eventKind } from './world/world.ts';

/** The cluster failed to make progress in time. */
export class LivenessFailure extends Error {
  override readonly name = 'LivenessFailure';
}

export class VirtualTime {
  readonly #scheduler: Scheduler;
  readonly #owner: EventOwner;

  /** `owner` owns the events that only advance time. */
  constructor(scheduler: Scheduler, owner: EventOwner) {
    this.#scheduler = scheduler;
    this.#owner = owner;
  }

  get nowMs(): number {
    return this.#scheduler.nowMicros / 1000;
  }

  /** Throws LivenessFailure if the condition doesn't hold by `boundMs`. */
  async until(
    condition: () => boolean,
    boundMs: number,
    what: string,
    why: () => string | undefined = () => undefined,
  ): Promise<void> {
    const boundMicros = boundMs * 1000;
    // Keep an event scheduled, so that time always advances.
    const tick = (): void => {
      if (!reached)
        this.#scheduler.at(this.#scheduler.nowMicros + 50_000, this.#owner, eventKind.client, tick);
    };
    let reached = false;
    tick();
    await this.#scheduler.run(() => {
      reached = condition();
      if (!reached && this.#scheduler.nowMicros > boundMicros) {
        const reason = why();
        throw new LivenessFailure(
          `timed out at ${Math.round(boundMs)} ms of virtual time waiting until ${what}${reason === undefined ? '' : `, ${reason}`}`,
        );
      }
      return reached;
    });
  }

  /** Caches an expensive computation for `everyMs` of virtual time. */
  seldom<T>(everyMs: number, compute: () => T): () => T {
    let nextMs = 0;
    let last: T;
    return () => {
      if (this.nowMs >= nextMs) {
        last = compute();
        nextMs = this.nowMs + everyMs;
      }
      return last;
    };
  }
}
