/**
 * Measures how promptly a peer responds. A pending call proves nothing, because it may be waiting for a disk or for a change. When
 * the peer goes quiet, the link therefore sends a probe that needs neither. All times are monotonic milliseconds.
 */

/** A peer with pending calls is probed after it has been quiet for this long. */
const quietMsMax = 25;
/** A measurement is ignored after this time. */
const freshMs = 1_000;
/** A peer needs this long to notice that a call is waiting for a hung disk. */
const followUpMs = 500;

export class PeerPace {
  /** True if a call has been sent since the last response. */
  hasUnanswered = false;
  #quietSinceMs: number | undefined;
  #probedMs: number | undefined;
  #slowestProbeMs = 0;
  #heardMs = 0;
  #calledMs = 0;
  #diskDelayMs = 0;

  sent(nowMs: number): void {
    this.hasUnanswered = true;
    this.#quietSinceMs ??= nowMs;
    if (this.#probedMs === undefined) this.#calledMs = nowMs;
  }

  /** Returns true if a recent call may still be pending. Older calls don't count, because a watch keeps one open all the time. */
  hasRecentCall(nowMs: number): boolean {
    return this.hasUnanswered || nowMs - this.#calledMs < followUpMs;
  }

  /** Records a response or a disconnect. `isAwaited` is true if other calls are still pending. */
  heard(nowMs: number, isAwaited: boolean, diskDelayMs = 0): void {
    this.#slowestProbeMs = Math.max(this.#slowestProbeMs, this.stalledMs(nowMs));
    this.hasUnanswered = false;
    this.#quietSinceMs = isAwaited ? nowMs : undefined;
    this.#probedMs = undefined;
    this.#heardMs = nowMs;
    this.#diskDelayMs = diskDelayMs;
  }

  /** Returns true if the caller must send a probe now. `isExpected` is true if the peer owes a response on another link. */
  startProbe(nowMs: number, isExpected: boolean): boolean {
    const sinceMs = this.#quietSinceMs ?? (isExpected ? this.#heardMs : nowMs);
    if (this.#probedMs !== undefined || nowMs - sinceMs < quietMsMax) return false;
    this.#probedMs = nowMs;
    return true;
  }

  /** Returns how long the peer has left a probe unanswered. */
  stalledMs(nowMs: number): number {
    return nowMs - (this.#probedMs ?? nowMs);
  }

  /** Returns the longest wait for a probe since the last call of this method. */
  takeSlowestProbeMs(nowMs: number): number {
    const slowestMs = Math.max(this.#slowestProbeMs, this.stalledMs(nowMs));
    this.#slowestProbeMs = 0;
    return slowestMs;
  }

  /** Returns the disk delay that the peer has recently reported, or 0. */
  diskDelayMs(nowMs: number): number {
    return nowMs - this.#heardMs < freshMs ? this.#diskDelayMs : 0;
  }
}
