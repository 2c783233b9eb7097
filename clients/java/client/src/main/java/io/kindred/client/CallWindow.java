package io.kindred.client;

import java.time.Duration;
import java.util.Iterator;
import java.util.LinkedHashSet;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.LongSupplier;

/**
 * Limits the small or the large calls in flight to one endpoint. The other calls wait here, oldest
 * first, before they are encoded or get a start deadline. docs/adr/0029-automatic-batching.md
 * explains the limits.
 */
final class CallWindow {

  /**
   * How far the wait may extend the default timeout. It bounds the queue of a program that is
   * always faster than its cluster.
   */
  static final Duration GRACE = Duration.ofMinutes(1);

  /** Until the endpoint has served a stream, each call that leaves the window is a unary RPC. */
  private static final int PROBING_CALLS_MAX = 64;

  /**
   * A success narrows the window if it took longer than this, and otherwise widens it. A full
   * window would delay the renewals of locks inside a cold or busy cluster.
   */
  private static final long SLOW_NANOS = TimeUnit.MILLISECONDS.toNanos(500);

  private static final int HELD_BACK_MAX = Batcher.CALLS_MAX - PROBING_CALLS_MAX;

  /**
   * If calls wait and none has ended for this long, those in flight stop counting, so that stuck
   * calls can't block the endpoint.
   */
  private static final long STUCK_NANOS = TimeUnit.SECONDS.toNanos(1);

  /** The bytes of large calls that can be in flight, and the least that one of them counts as. */
  private static final int LARGE_BYTES_MAX = 4 << 20;

  private static final int LARGE_BYTES_MIN = 64 << 10;

  /** A call's place among those in flight. */
  final class Slot {
    private final long itsGeneration = generation;
    private final long enteredNanos = clock.getAsLong();
    private final int weight;
    private final long extensionNanos;

    /** Requires the lock. */
    private Slot(int weight, long extensionNanos) {
      this.weight = weight;
      this.extensionNanos = extensionNanos;
      used += weight;
    }

    /** Returns how far the call's wait has moved its deadline. */
    Duration extension() {
      return Duration.ofNanos(extensionNanos);
    }

    void succeeded() {
      long now = clock.getAsLong();
      succeededNanos = now;
      lastDurationNanos = now - enteredNanos;
      boolean isSlow = !isLarge && now - enteredNanos > SLOW_NANOS;
      synchronized (CallWindow.this) {
        heldBack = isSlow ? Math.min(heldBack + 1, HELD_BACK_MAX) : Math.max(heldBack - 1, 0);
      }
    }

    /** Frees the call's place. Each call must do this once. */
    void release() {
      synchronized (CallWindow.this) {
        if (itsGeneration != generation) {
          return;
        }
        used -= weight;
        if (waiting.isEmpty()) {
          return;
        }
        progressNanos = clock.getAsLong();
      }
      admit();
    }
  }

  /** A call in the queue. Its mutable state requires the lock. */
  private final class Waiting {
    private final CompletableFuture<Slot> result = new CompletableFuture<>();
    private final long queuedNanos = clock.getAsLong();
    private final int weight;
    private final long timeoutNanos;
    private final long graceNanos;
    private long extensionNanos;

    private Waiting(int weight, Duration timeout, Duration grace) {
      this.weight = weight;
      this.timeoutNanos = timeout.toNanos();
      this.graceNanos = grace.toNanos();
    }

    /**
     * Extends the deadline by the wait, and returns the time until then. Only the wait up to the
     * last success counts, so a call behind stuck calls still times out.
     */
    private long leftNanos() {
      if (waiting.contains(this)) {
        extensionNanos = Math.max(0, Math.min(succeededNanos - queuedNanos, graceNanos));
      }
      return timeoutNanos - (clock.getAsLong() - queuedNanos) + extensionNanos;
    }

    /** Times out after a delay that already includes the given extension, unless that has grown. */
    private void startTimer(long delayNanos, long includedNanos) {
      CompletableFuture<Void> timer = new CompletableFuture<>();
      timer.thenRun(() -> onTimer(includedNanos));
      timer.completeOnTimeout(null, delayNanos, TimeUnit.NANOSECONDS);
      result.thenRun(() -> timer.cancel(false));
    }

    private void onTimer(long includedNanos) {
      long leftNanos;
      long currentNanos;
      synchronized (CallWindow.this) {
        leftNanos = leftNanos();
        currentNanos = extensionNanos;
      }
      if (currentNanos > includedNanos && leftNanos > 0) {
        startTimer(leftNanos, currentNanos);
      } else {
        result.complete(null);
      }
    }
  }

  private final LongSupplier clock;

  /** Large calls count by their bytes, and never as stuck, because a narrow link delays them. */
  private final boolean isLarge;

  /** The waiting calls in order. */
  private final Set<Waiting> waiting = new LinkedHashSet<>();

  /** The weight of the calls that entered since the window last gave up on stuck calls. */
  private long used;

  /** The number of small calls that only quick successes unlock. */
  private int heldBack;

  private long generation;
  private int limit;
  private long progressNanos;
  private volatile long lastDurationNanos;
  private volatile long succeededNanos;
  private boolean checkScheduled;
  private boolean admitting;

  private CallWindow(LongSupplier clock, boolean isLarge) {
    this.clock = clock;
    this.isLarge = isLarge;
    this.succeededNanos = clock.getAsLong();
    this.limit = isLarge ? LARGE_BYTES_MAX : Batcher.CALLS_MAX;
  }

  static CallWindow forSmallCalls(LongSupplier clock) {
    return new CallWindow(clock, false);
  }

  static CallWindow forLargeCalls(LongSupplier clock) {
    return new CallWindow(clock, true);
  }

  /** Returns null if the call must wait. */
  synchronized Slot tryEnter(int bytes) {
    return waiting.isEmpty() && hasRoom(weightOf(bytes)) ? new Slot(weightOf(bytes), 0) : null;
  }

  private int weightOf(int bytes) {
    return isLarge ? Math.max(bytes, LARGE_BYTES_MIN) : 1;
  }

  private boolean hasRoom(int weight) {
    return used == 0
        || (used + weight <= limit && (isLarge || used < Batcher.CALLS_MAX - heldBack));
  }

  /**
   * Waits for a slot. The future completes with null after the timeout, which the wait can extend
   * by up to the grace. The caller can complete it with null to stop waiting.
   */
  CompletableFuture<Slot> await(int bytes, Duration timeout, Duration grace) {
    Waiting call = new Waiting(weightOf(bytes), timeout, grace);
    synchronized (this) {
      long now = clock.getAsLong();
      if (waiting.isEmpty()) {
        progressNanos = now;
      }
      waiting.add(call);
      scheduleCheck(now);
    }
    call.result.thenRun(() -> remove(call));
    admit();
    call.startTimer(call.timeoutNanos, 0);
    return call.result;
  }

  synchronized boolean hasWaiting() {
    return !waiting.isEmpty();
  }

  /** Narrows the window while the client checks whether the endpoint serves streams. */
  synchronized void narrow() {
    limit = PROBING_CALLS_MAX;
    heldBack = HELD_BACK_MAX;
  }

  /** Ends {@link #narrow}. The caller must not hold a lock, because waiting calls may start. */
  void widen() {
    synchronized (this) {
      limit = Batcher.CALLS_MAX;
    }
    admit();
  }

  private synchronized void remove(Waiting call) {
    waiting.remove(call);
  }

  /** Requires the lock. It doesn't use the client's timer, which stops when the client closes. */
  private void scheduleCheck(long now) {
    if (!isLarge && !checkScheduled && !waiting.isEmpty()) {
      checkScheduled = true;
      long delay = progressNanos + STUCK_NANOS - now;
      CompletableFuture.delayedExecutor(delay, TimeUnit.NANOSECONDS).execute(this::checkStuck);
    }
  }

  private void checkStuck() {
    synchronized (this) {
      long now = clock.getAsLong();
      if (!waiting.isEmpty() && now - progressNanos >= STUCK_NANOS) {
        generation++;
        used = 0;
        limit = Batcher.CALLS_MAX;
        progressNanos = now;
      }
      checkScheduled = false;
      scheduleCheck(now);
    }
    admit();
  }

  /**
   * Gives the free slots to the oldest calls. After the client is closed, each call fails and frees
   * its slot on the thread that admits it, so a nested call leaves the work to the outer one.
   */
  private void admit() {
    synchronized (this) {
      if (admitting) {
        return;
      }
      admitting = true;
    }
    while (true) {
      Waiting oldest;
      Slot slot;
      synchronized (this) {
        oldest = takeOldest();
        if (oldest == null) {
          admitting = false;
          return;
        }
        slot = new Slot(oldest.weight, oldest.extensionNanos);
      }
      if (!oldest.result.complete(slot)) {
        slot.release();
      }
    }
  }

  /** Returns null if the window is full or no call can be sent. Requires the lock. */
  private Waiting takeOldest() {
    Iterator<Waiting> all = waiting.iterator();
    while (all.hasNext()) {
      Waiting call = all.next();
      if (!hasRoom(call.weight)) {
        return null;
      }
      long leftNanos = call.leftNanos();
      all.remove();
      // A call that has less time left would probably end with an unknown outcome.
      long needed =
          Math.max(call.timeoutNanos / 10, Math.min(2 * lastDurationNanos, call.timeoutNanos / 2));
      if (leftNanos > needed) {
        return call;
      }
    }
    return null;
  }
}
