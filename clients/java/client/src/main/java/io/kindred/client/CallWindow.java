package io.kindred.client;

import java.time.Duration;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.LongSupplier;

/**
 * Limits the first attempts in flight to one endpoint. The other calls wait here, oldest first,
 * before they are encoded or get a start deadline. docs/adr/0029-automatic-batching.md explains the
 * limits.
 */
final class CallWindow {

  /** Until the endpoint has served a stream, each call that leaves the window is a unary RPC. */
  private static final int PROBING_CALLS_MAX = 64;

  /**
   * If calls wait and none has ended for this long, those in flight stop counting, so that stuck
   * calls can't block the endpoint.
   */
  private static final long STUCK_NANOS = TimeUnit.SECONDS.toNanos(1);

  /** The calls that entered the window since it last gave up on stuck calls. */
  final class Slot {
    private int calls;

    /** Frees one call's place. Each call must do this once. */
    void release() {
      synchronized (CallWindow.this) {
        calls--;
        if (this != counted || waiting.isEmpty()) {
          return;
        }
        progressNanos = clock.getAsLong();
      }
      admit();
    }
  }

  private final LongSupplier clock;

  /** The waiting calls in order, each with the time after which it is no longer sent. */
  private final Map<CompletableFuture<Slot>, Long> waiting = new LinkedHashMap<>();

  private Slot counted = new Slot();
  private int limit = Batcher.CALLS_MAX;
  private long progressNanos;
  private boolean checkScheduled;
  private boolean admitting;

  CallWindow(LongSupplier clock) {
    this.clock = clock;
  }

  /** Returns null if the call must wait. */
  synchronized Slot tryEnter() {
    if (counted.calls >= limit || !waiting.isEmpty()) {
      return null;
    }
    counted.calls++;
    return counted;
  }

  /**
   * Waits for a slot. The future completes with null after the timeout, and the caller can complete
   * it with null to stop waiting.
   */
  CompletableFuture<Slot> await(Duration timeout) {
    CompletableFuture<Slot> waiter = new CompletableFuture<>();
    synchronized (this) {
      long now = clock.getAsLong();
      if (waiting.isEmpty()) {
        progressNanos = now;
      }
      // A call isn't sent in the last tenth of its time, because it would probably end with an
      // unknown outcome.
      waiting.put(waiter, now + timeout.toNanos() / 10 * 9);
      scheduleCheck(now);
    }
    waiter.thenRun(() -> remove(waiter));
    admit();
    return waiter.completeOnTimeout(null, timeout.toNanos(), TimeUnit.NANOSECONDS);
  }

  synchronized boolean hasWaiting() {
    return !waiting.isEmpty();
  }

  /** Narrows the window while the client checks whether the endpoint serves streams. */
  synchronized void narrow() {
    limit = PROBING_CALLS_MAX;
  }

  /** Ends {@link #narrow}. The caller must not hold a lock, because waiting calls may start. */
  void widen() {
    synchronized (this) {
      limit = Batcher.CALLS_MAX;
    }
    admit();
  }

  private synchronized void remove(CompletableFuture<Slot> waiter) {
    waiting.remove(waiter);
  }

  /** Requires the lock. It doesn't use the client's timer, which stops when the client closes. */
  private void scheduleCheck(long now) {
    if (!checkScheduled && !waiting.isEmpty()) {
      checkScheduled = true;
      long delay = progressNanos + STUCK_NANOS - now;
      CompletableFuture.delayedExecutor(delay, TimeUnit.NANOSECONDS).execute(this::checkStuck);
    }
  }

  private void checkStuck() {
    synchronized (this) {
      long now = clock.getAsLong();
      if (!waiting.isEmpty() && now - progressNanos >= STUCK_NANOS) {
        counted = new Slot();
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
      CompletableFuture<Slot> waiter;
      Slot slot;
      synchronized (this) {
        waiter = takeOldest();
        if (waiter == null) {
          admitting = false;
          return;
        }
        slot = counted;
        slot.calls++;
      }
      if (!waiter.complete(slot)) {
        slot.release();
      }
    }
  }

  /** Returns null if the window is full or no call can be sent. Requires the lock. */
  private CompletableFuture<Slot> takeOldest() {
    Iterator<Map.Entry<CompletableFuture<Slot>, Long>> oldest = waiting.entrySet().iterator();
    while (counted.calls < limit && oldest.hasNext()) {
      Map.Entry<CompletableFuture<Slot>, Long> next = oldest.next();
      oldest.remove();
      if (next.getValue() - clock.getAsLong() > 0) {
        return next.getKey();
      }
    }
    return null;
  }
}
