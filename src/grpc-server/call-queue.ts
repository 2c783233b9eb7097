/**
 * Queues incoming calls. Connections share the node fairly, and each connection's calls start in order.
 *
 * Calls always pass through the queue, so a HEADERS frame followed at once by RST_STREAM (CVE-2023-44487) causes no work.
 */

import { ControlledDelay } from '../core/admission/controlled-delay.ts';
import { FairQueue } from '../core/admission/fair-queue.ts';
import type { Env } from '../env/env.ts';
import type { Admission } from './admission.ts';
import { smallRequestBytes } from './method.ts';

export interface CallQueueOptions {
  /** The maximum queuing time in milliseconds. It is enforced only while calls arrive faster than they are served. */
  readonly queueMsMax: number;
}

export interface QueuedCall {
  readonly connection: object;
  /** Monotonic milliseconds. */
  readonly arrivedMs: number;
  readonly requestBytes: number;
  begin(): void;
  /** Rejects a call whose request doesn't fit in the queue. A call without a request doesn't need this method. */
  rejectFull?(): void;
  /** Rejects a call that was queued for too long. Calls without this method are always served. */
  rejectLate?(): void;
}

/** The maximum number of calls started per tick. Reads finish within the tick, so admission control sees one batch at a time. */
const callsPerTick = 32;
/**
 * The maximum number of calls rejected per tick because they have reached or nearly reached the queuing time limit. The queue must
 * shed calls as fast as they arrive. If this number were lower, every tick would be spent on rejections and no call would be
 * served.
 */
const rejectionsPerTick = 1_024;
/** If the queue has been empty within the last `burstMs`, a backlog is attributed to a burst or a GC pause, not to overload. */
const burstMs = 100;
/** Limits the expected total response size of the calls started in one tick. The first `callsPerTickMin` calls start regardless. */
const bytesPerTick = 32 * 1024 * 1024;
const callsPerTickMin = 4;
/** These calls only check their request and join the queue of the watch service, which paces the rest of the work. */
const watchesPerTick = 32;
/**
 * Renewals arrive at a fixed rate, however long the ticks of a busy node take, so many more of them may start. The limit keeps a flood of
 * renewals from starving other calls.
 */
const renewalsPerTick = 128;
/** A renewal is worth serving for much longer than other calls, because a lost lease costs more than a slow response. */
const renewalQueueMsMax = 1_000;
/** This many renewals may wait even if other requests have filled the queue. */
const renewalsReserved = 1_024;

/** Calls that wait together, and are shed if they arrive faster than they are served. */
interface Backlog {
  readonly calls: FairQueue<QueuedCall>;
  readonly delay: ControlledDelay;
}

function backlog(queueMsMax: number): Backlog {
  const delay = new ControlledDelay({ standingMsMax: queueMsMax, burstMs: Math.max(burstMs, queueMsMax) });
  return { calls: new FairQueue(), delay };
}

type QueueAdmission = Pick<Admission, 'expectedResponseBytes' | 'queuedBytesMax'>;

export class CallQueue {
  readonly #env: Env;
  readonly #admission: QueueAdmission;
  readonly #bytesMax: number;
  #bytes = 0;
  /** Calls to services that bypass admission control, such as health checks. They start first and are never rejected. */
  #urgent: QueuedCall[] = [];
  readonly #renewals: Backlog;
  readonly #waiting: Backlog;
  /** Watches have their own queue, so that a storm of reconnects never makes requests late. They are never rejected for waiting. */
  readonly #watches = new FairQueue<QueuedCall>();
  #isScheduled = false;

  constructor(
    { env, admission }: { readonly env: Env; readonly admission: QueueAdmission },
    { queueMsMax }: CallQueueOptions,
  ) {
    this.#env = env;
    this.#admission = admission;
    this.#bytesMax = admission.queuedBytesMax;
    this.#renewals = backlog(Math.max(renewalQueueMsMax, queueMsMax));
    this.#waiting = backlog(queueMsMax);
  }

  /** Starts the call at the end of this tick, or later if there is a backlog. An urgent call skips the backlog. */
  add(call: QueuedCall, isUrgent: boolean): void {
    if (!this.#enter(call, isUrgent)) return;
    if (isUrgent) this.#urgent.push(call);
    else this.#waiting.calls.push(call.connection, call);
    this.#beginLater();
  }

  /** Queues the renewal of a lease, which skips the backlog of other calls. */
  addRenewal(call: QueuedCall): void {
    const { calls } = this.#renewals;
    if (!this.#enter(call, calls.size < renewalsReserved)) return;
    calls.push(call.connection, call);
    this.#beginLater();
  }

  addWatch(call: QueuedCall): void {
    if (!this.#enter(call, false)) return;
    this.#watches.push(call.connection, call);
    this.#beginLater();
  }

  /** Counts a call's request, or rejects the call if the queue is full. A small urgent call is never rejected. */
  #enter(call: QueuedCall, isUrgent: boolean): boolean {
    const isFull = this.#bytes >= this.#bytesMax && !(isUrgent && call.requestBytes <= smallRequestBytes);
    if (isFull && call.rejectFull !== undefined) {
      call.rejectFull();
      return false;
    }
    this.#bytes += call.requestBytes;
    return true;
  }

  #leave(call: QueuedCall | undefined): QueuedCall | undefined {
    this.#bytes -= call?.requestBytes ?? 0;
    return call;
  }

  #beginLater(): void {
    if (this.#isScheduled) return;
    this.#isScheduled = true;
    this.#env.timers.endOfTick(() => {
      this.#isScheduled = false;
      this.#beginSome();
      for (let begun = 0; begun < watchesPerTick; begun++) this.#leave(this.#watches.take())?.begin();
      if (this.#watches.size > 0) this.#beginLater();
    });
  }

  #beginSome(): void {
    const urgent = this.#urgent;
    this.#urgent = [];
    for (const call of urgent) this.#leave(call)?.begin();
    if (this.#renewals.calls.size > 0) this.#beginFrom(this.#renewals, renewalsPerTick);
    const fitting = Math.floor(bytesPerTick / Math.max(1, this.#admission.expectedResponseBytes));
    this.#beginFrom(this.#waiting, Math.min(callsPerTick, Math.max(callsPerTickMin, fitting)));
  }

  #beginFrom({ calls, delay }: Backlog, callsMax: number): void {
    const { clock } = this.#env;
    const nowMs = clock.monotonicMs();
    let rejected = 0;
    for (let begun = 0; begun < callsMax && rejected < rejectionsPerTick; ) {
      // If the whole backlog fits in this tick, the node is not overloaded.
      const isAlmostEmpty = begun + calls.size <= callsMax;
      const call = this.#leave(calls.take());
      if (call === undefined) break;
      if (!isAlmostEmpty && call.rejectLate !== undefined && delay.isTooLate(call.arrivedMs, nowMs)) {
        call.rejectLate();
        rejected++;
      } else {
        call.begin();
        begun++;
      }
    }
    if (calls.size === 0) delay.emptied();
    else {
      delay.left(clock.monotonicMs(), calls.size);
      this.#beginLater();
    }
  }
}
