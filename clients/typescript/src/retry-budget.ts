import { InvalidArgument } from './error.ts';
import { cancelled, type Failure, type Sent, timedOut, unresponsive } from './failure.ts';
import type { CallOptions } from './options.ts';
import type { TraceHeaders } from './trace-context.ts';

/** The largest number of milliseconds that fits in a `grpc-timeout` header. */
const TIMEOUT_MS_MAX = 99_999_999;

export interface BudgetDefaults {
  readonly timeoutMs: number;
  /** How far waiting in a queue may extend `timeoutMs`. A call's own timeout is never extended. */
  readonly graceMs?: number | undefined;
  readonly attempts: number;
  /** Returns the caller's current trace context. */
  readonly trace?: (() => TraceHeaders | undefined) | undefined;
}

/** A queue in which a call waits for the client's other calls. */
export interface Queue {
  /** When a call from the queue last succeeded. */
  readonly succeededMs: number;
}

/** The deadline and attempt limit of one operation. Combines the deadline and the caller's signal into one signal. */
export class RetryBudget {
  readonly timeoutMs: number;
  readonly attempts: number;
  /** The trace context at the start of the operation. Every attempt sends it. */
  readonly trace: TraceHeaders | undefined;
  /** Called when the signal is aborted. This costs much less than creating the signal and listening to it. */
  onExpiry: (() => void) | undefined;
  #deadlineMs: number;
  #graceMs: number;
  #wait: { readonly queue: Queue; readonly sinceMs: number } | undefined;
  #controller: AbortController | undefined;
  #isExpired = false;
  #timer: NodeJS.Timeout;
  /** True if the deadline has moved since the timer was set. */
  #isExtended = false;
  readonly #callerSignal: AbortSignal | undefined;
  readonly #onAbort = (): void => {
    this.#isExpired = true;
    this.#controller?.abort();
    this.onExpiry?.();
  };
  readonly #onTimer = (): void => {
    this.waitIn(this.#wait?.queue);
    if (this.#isExtended) this.#timer = setTimeout(this.#onTimer, Math.max(0, this.remainingMs));
    else this.#onAbort();
    this.#isExtended = false;
  };

  /** Throws InvalidArgument. */
  constructor(options: CallOptions, defaults: BudgetDefaults) {
    this.timeoutMs = options.timeoutMs ?? defaults.timeoutMs;
    this.attempts = options.attempts ?? defaults.attempts;
    if (!(this.timeoutMs > 0 && this.timeoutMs <= TIMEOUT_MS_MAX)) {
      throw new InvalidArgument('timeoutMs', `must be greater than 0 and at most ${TIMEOUT_MS_MAX}`);
    }
    if (!(Number.isInteger(this.attempts) && this.attempts > 0)) {
      throw new InvalidArgument('attempts', 'must be a positive integer');
    }
    this.trace = defaults.trace?.();
    this.#deadlineMs = performance.now() + this.timeoutMs;
    this.#graceMs = options.timeoutMs === undefined ? (defaults.graceMs ?? 0) : 0;
    this.#timer = setTimeout(this.#onTimer, this.timeoutMs);
    this.#callerSignal = options.signal;
    if (this.#callerSignal?.aborted === true) this.#isExpired = true;
    else this.#callerSignal?.addEventListener('abort', this.#onAbort, { once: true });
  }

  /** Aborted at the deadline, or when the caller aborts. */
  get signal(): AbortSignal {
    this.#controller ??= new AbortController();
    if (this.#isExpired) this.#controller.abort();
    return this.#controller.signal;
  }

  /** True if the signal is aborted. */
  get isExpired(): boolean {
    return this.#isExpired;
  }

  get remainingMs(): number {
    return this.#deadlineMs - performance.now();
  }

  /**
   * Sets the queue that the call waits in from now on, if any. The wait so far extends the deadline, but only up to the last success in
   * its queue, so a call behind stuck calls still times out.
   */
  waitIn(queue: Queue | undefined): void {
    const wait = this.#wait;
    const movedMs = wait === undefined ? 0 : Math.max(0, wait.queue.succeededMs - wait.sinceMs);
    const extensionMs = Math.min(movedMs, this.#graceMs);
    this.#graceMs -= extensionMs;
    this.#deadlineMs += extensionMs;
    this.#isExtended ||= extensionMs > 0;
    this.#wait = queue && { queue, sinceMs: wait === undefined ? performance.now() : wait.sinceMs + movedMs };
  }

  /** Aborts the signal of the current attempt. Later attempts get a new one. */
  abandonAttempt(): void {
    this.#controller?.abort();
    this.#controller = undefined;
    this.onExpiry?.();
  }

  /** Returns the failure that explains why the signal was aborted. */
  failure(sent: Sent): Failure {
    if (!this.#isExpired) return unresponsive(sent);
    const signal = this.#callerSignal;
    return signal?.aborted === true ? cancelled(signal.reason, sent) : timedOut(this.timeoutMs, sent);
  }

  [Symbol.dispose](): void {
    clearTimeout(this.#timer);
    this.#callerSignal?.removeEventListener('abort', this.#onAbort);
  }
}
