import { InvalidArgument } from './error.ts';
import { cancelled, type Failure, type Sent, timedOut, unresponsive } from './failure.ts';
import type { CallOptions } from './options.ts';
import type { TraceHeaders } from './trace-context.ts';

/** The largest number of milliseconds that fits in a `grpc-timeout` header. */
const TIMEOUT_MS_MAX = 99_999_999;

export interface BudgetDefaults {
  readonly timeoutMs: number;
  readonly attempts: number;
  /** Returns the caller's current trace context. */
  readonly trace?: (() => TraceHeaders | undefined) | undefined;
}

/** The deadline and attempt limit of one operation. Combines the deadline and the caller's signal into one signal. */
export class RetryBudget {
  readonly timeoutMs: number;
  readonly attempts: number;
  /** The trace context at the start of the operation. Every attempt sends it. */
  readonly trace: TraceHeaders | undefined;
  /** Called when the signal is aborted. This costs much less than creating the signal and listening to it. */
  onExpiry: (() => void) | undefined;
  readonly #deadlineMs: number;
  #controller: AbortController | undefined;
  #isExpired = false;
  readonly #timer: NodeJS.Timeout;
  readonly #callerSignal: AbortSignal | undefined;
  readonly #onAbort = (): void => {
    this.#isExpired = true;
    this.#controller?.abort();
    this.onExpiry?.();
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
    this.#timer = setTimeout(this.#onAbort, this.timeoutMs);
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
