/**
 * Calls wait here for their turn. The connections share the node fairly, and the calls of each connection are served in order.
 *
 * No call begins in the tick in which it arrived, so HEADERS and RST_STREAM sent together (CVE-2023-44487) cost no work.
 */

import { ControlledDelay } from '../core/admission/controlled-delay.ts';
import { FairQueue } from '../core/admission/fair-queue.ts';
import type { Env } from '../env/env.ts';
import type { Admission } from './admission.ts';

export interface CallQueueOptions {
  /** A call that has waited longer than this is refused while calls arrive faster than they are served. In milliseconds. */
  readonly queueMsMax: number;
}

/** A call that begins at the end of the tick in which it arrived, or later if many calls wait. */
export interface QueuedCall {
  /** Whose call it is. */
  readonly connection: object;
  /** Monotonic milliseconds. */
  readonly arrivedMs: number;
  begin(): void;
  /** Refuses the call because it has waited too long. Calls without this method are always served. */
  rejectLate?(): void;
}

/** The calls that begin in one tick. Their reads are done by its end, so the limits are checked once for this many calls. */
const callsPerTick = 32;
/**
 * The calls that are refused in one tick: all that have waited too long or almost. As many must go in a tick as arrive in one.
 * With a smaller number, ticks would be spent on refusals alone, and nothing would be served any more.
 */
const rejectionsPerTick = 1_024;
/** If the queue was empty within this time, it is not overloaded. There was a burst, or a garbage collection. */
const burstMs = 100;
/** Fewer calls begin if their answers would be larger than this together, but never fewer than `callsPerTickMin`. */
const bytesPerTick = 32 * 1024 * 1024;
const callsPerTickMin = 4;

export class CallQueue {
  readonly #env: Env;
  readonly #admission: Pick<Admission, 'expectedResponseBytes'>;
  readonly #delay: ControlledDelay;
  /** Calls of services that must always answer. They come first and are never refused. */
  #urgent: QueuedCall[] = [];
  readonly #waiting = new FairQueue<QueuedCall>();
  #isScheduled = false;

  constructor(
    { env, admission }: { readonly env: Env; readonly admission: Pick<Admission, 'expectedResponseBytes'> },
    { queueMsMax }: CallQueueOptions,
  ) {
    this.#env = env;
    this.#admission = admission;
    this.#delay = new ControlledDelay({ standingMsMax: queueMsMax, burstMs: Math.max(burstMs, queueMsMax) });
  }

  /** Begins the call at the end of this tick, or later if others wait. An urgent call does not wait for others. */
  add(call: QueuedCall, isUrgent: boolean): void {
    if (isUrgent) this.#urgent.push(call);
    else this.#waiting.push(call.connection, call);
    this.#beginLater();
  }

  #beginLater(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#env.timers.endOfTick(() => {
      this.#isScheduled = false;
      this.#beginSome();
    });
  }

  #beginSome(): void {
    const urgent = this.#urgent;
    this.#urgent = [];
    for (const call of urgent) call.begin();
    const { clock } = this.#env;
    const nowMs = clock.monotonicMs();
    const fitting = Math.floor(bytesPerTick / Math.max(1, this.#admission.expectedResponseBytes));
    const callsMax = Math.min(callsPerTick, Math.max(callsPerTickMin, fitting));
    let rejected = 0;
    for (let begun = 0; begun < callsMax && rejected < rejectionsPerTick; ) {
      // Everything that waits fits into this tick, so this is no overload.
      const isAlmostEmpty = begun + this.#waiting.size <= callsMax;
      const call = this.#waiting.take();
      if (call === undefined) break;
      if (!isAlmostEmpty && call.rejectLate !== undefined && this.#delay.isTooLate(call.arrivedMs, nowMs)) {
        call.rejectLate();
        rejected++;
      } else {
        call.begin();
        begun++;
      }
    }
    if (this.#waiting.size === 0) this.#delay.emptied();
    else {
      this.#delay.left(clock.monotonicMs(), this.#waiting.size);
      this.#beginLater();
    }
  }
}
