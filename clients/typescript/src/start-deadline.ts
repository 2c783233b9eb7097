/**
 * A node doesn't start a write after its start deadline. That lets the client resend the write to another node, without the risk
 * that a thawed node applies the first attempt on top of newer writes. The `kindred` CLI uses this module with its own transport, so
 * the module must not import gRPC or generated code.
 */

import { Uploads } from './uploads.ts';

const WINDOW_MS_MIN = 400;
const WAIT_MS_PER_CALL = 1;
const CLOCK_REFRESH_MS = 10_000;
export const CLOCK_LIFETIME_MS = 60_000;
/** Limits the allowance for a probe's round trip, which can include connecting. */
const CLOCK_LAG_MS_MAX = 100;

/** An estimate of the cluster's logical clock. A wrong estimate costs a retry, but is never unsafe. */
export class ClusterClock {
  /** Undefined if the cluster doesn't enforce start deadlines. */
  micros: number | undefined;
  readMs = 0;
  refreshMs = 0;
  lagMs = 0;
  /** The duration of the slowest recent write. It extends the deadlines, so that overload causes no retries. */
  slowestMs = 0;
  /** The calls in flight extend the deadlines too, because a burst makes writes wait before any has been slow. */
  calls = 0;
  readonly uploads: Uploads = new Uploads();

  set(nowMs: number, micros: number | undefined, roundTripMs: number): void {
    this.micros = micros;
    this.readMs = nowMs;
    this.refreshMs = nowMs + CLOCK_REFRESH_MS;
    this.lagMs = Math.min(roundTripMs, CLOCK_LAG_MS_MAX);
  }

  /** Returns true if the clock needs a probe. */
  tick(nowMs: number): boolean {
    this.slowestMs *= 0.9;
    return nowMs >= this.refreshMs;
  }
}

/** The parts of a put, delete, touch or CRDT update that decide when it can be resent. */
export interface KeyWrite {
  readonly options?:
    | { startByMicros?: number | undefined; startAfterMicros?: number | undefined }
    | undefined;
  readonly value?: { readonly data: Uint8Array } | undefined;
  readonly changes?: readonly {
    readonly change?: { readonly $case: string; readonly value: unknown } | undefined;
  }[];
}

/** Sets the start deadlines of one write's attempts. */
export class StartDeadline {
  /** How long the next attempt must wait. Nodes rely on a CRDT update not being retried before its first deadline has passed. */
  holdMs = 0;
  readonly #clock: ClusterClock;
  #byMicros: number | undefined;
  #afterMicros: number | undefined;
  /** The earliest local time at which the current attempt's deadline can pass. */
  #passesMs = 0;
  #wasLate = false;

  constructor(clock: ClusterClock) {
    this.#clock = clock;
  }

  /**
   * Sets the next attempt's deadline in `write.options`. Returns how long the attempt must run before it is safe to resend. `burstCalls`
   * is the number of calls that will soon be in flight.
   */
  prepare({ options, changes }: KeyWrite, isLast: boolean, uploadMs = 0, burstCalls = 0): number {
    if (changes !== undefined && isExactCount(changes)) return 0;
    if (options === undefined) return Number.POSITIVE_INFINITY;
    const { micros, readMs, lagMs, slowestMs, calls } = this.#clock;
    const nowMs = performance.now();
    const queueMs = Math.max(calls, burstCalls) * WAIT_MS_PER_CALL;
    this.#passesMs = nowMs + WINDOW_MS_MIN + Math.max(2 * slowestMs, uploadMs) + queueMs;
    const windowMs = this.#passesMs - nowMs + lagMs;
    this.#byMicros =
      isLast || this.#wasLate || micros === undefined || nowMs - readMs > CLOCK_LIFETIME_MS
        ? undefined
        : Math.floor(Math.max(micros + (nowMs - readMs) * 1000, this.#afterMicros ?? 0) + windowMs * 1000);
    options.startByMicros = this.#byMicros;
    options.startAfterMicros = this.#afterMicros;
    // Only the unresponsive node may know whether it has applied a CRDT update, so the update waits for it.
    return this.#byMicros === undefined || changes !== undefined ? Number.POSITIVE_INFINITY : windowMs;
  }

  /** Records a failed attempt, and returns true if its deadline may have caused the failure. */
  failed({ changes }: KeyWrite, isLateWrite: boolean, mayBeApplied: boolean): boolean {
    this.holdMs = 0;
    const byMicros = this.#byMicros;
    this.#byMicros = undefined;
    if (byMicros === undefined) return false;
    if (isLateWrite) {
      this.#wasLate = true;
      this.#clock.refreshMs = 0;
      return true;
    }
    const leftMs = this.#passesMs - performance.now();
    const isHeld = mayBeApplied && changes !== undefined && this.#afterMicros === undefined;
    if (isHeld) this.holdMs = Math.max(0, leftMs + CLOCK_LAG_MS_MAX);
    if (isHeld || (mayBeApplied && leftMs <= 0)) this.#afterMicros = byMicros;
    return leftMs <= 0;
  }
}

/** The sequence number of an exact counter prevents duplicates. */
function isExactCount(changes: NonNullable<KeyWrite['changes']>): boolean {
  return changes.every(
    ({ change }) =>
      change?.$case === 'runningTotal' && (change.value as { writerId: Uint8Array }).writerId.length > 0,
  );
}
