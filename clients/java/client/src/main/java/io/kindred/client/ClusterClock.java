package io.kindred.client;

import java.util.concurrent.atomic.AtomicLong;

/**
 * An estimate of the cluster's logical clock. A wrong estimate costs a retry, but is never unsafe.
 * Local times are in nanoseconds.
 */
final class ClusterClock {

  static final long LIFETIME = 60_000_000_000L;
  private static final long REFRESH = 10_000_000_000L;

  /** Limits the allowance for a probe's round trip, which can include connecting. */
  static final long LAG_MAX = 100_000_000;

  /**
   * The result of a probe.
   *
   * @param micros the clock, or zero if the cluster doesn't enforce start deadlines
   * @param readAt when the response arrived
   * @param lag how old the clock may have been by then
   */
  record Reading(long micros, long readAt, long lag) {}

  private final AtomicLong slowest = new AtomicLong();
  private final AtomicLong calls = new AtomicLong();
  private volatile Reading reading = new Reading(0, 0, 0);
  private volatile boolean stale = true;

  Reading reading() {
    return reading;
  }

  void set(long now, long micros, long roundTrip) {
    reading = new Reading(micros, now, Math.min(roundTrip, LAG_MAX));
    stale = false;
  }

  void refreshSoon() {
    stale = true;
  }

  /**
   * Returns the duration of the slowest recent write. It extends the deadlines, so that overload
   * causes no retries.
   */
  AtomicLong slowest() {
    return slowest;
  }

  /** Counts the calls in flight, which extend the deadlines during a sudden burst. */
  AtomicLong calls() {
    return calls;
  }

  /** Returns true if the clock needs a probe. */
  boolean tick(long now) {
    slowest.updateAndGet(nanos -> nanos - nanos / 10);
    return stale || now - reading.readAt() > REFRESH;
  }
}
