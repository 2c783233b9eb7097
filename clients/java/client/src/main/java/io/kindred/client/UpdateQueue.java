package io.kindred.client;

import java.time.Duration;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/**
 * Runs a client's updates of one key one after another. If they raced, each would store and read
 * the siblings of all the others.
 *
 * <p>Correctness never depends on this order, so every wait has a limit. That keeps a nested update
 * or a stuck function from blocking the key.
 */
final class UpdateQueue {

  /** An update holds up the next one for at most this long, or for a quarter of its own timeout. */
  private static final long HOLD_NANOS_MAX = TimeUnit.SECONDS.toNanos(1);

  /** Each key's updates in order. A future completes when its update becomes the first. */
  private final Map<Key, Set<CompletableFuture<Void>>> byKey = new HashMap<>();

  /**
   * Queues an update until its result completes. The returned future completes when the update is
   * first in the queue, or half of its timeout has elapsed.
   */
  CompletableFuture<Void> enter(Key key, Duration timeout, CompletableFuture<?> result) {
    CompletableFuture<Void> first = new CompletableFuture<>();
    synchronized (this) {
      Set<CompletableFuture<Void>> queue =
          byKey.computeIfAbsent(key, absent -> new LinkedHashSet<>());
      if (queue.isEmpty()) {
        first.complete(null);
      }
      queue.add(first);
    }
    CompletableFuture<Void> left = result.handle((value, error) -> null);
    left.thenRun(() -> leave(key, first));
    long holdNanos = Math.min(HOLD_NANOS_MAX, timeout.toNanos() / 4);
    first.thenRun(() -> left.completeOnTimeout(null, holdNanos, TimeUnit.NANOSECONDS));
    return first.copy().completeOnTimeout(null, timeout.toNanos() / 2, TimeUnit.NANOSECONDS);
  }

  synchronized boolean isEmpty() {
    return byKey.isEmpty();
  }

  private void leave(Key key, CompletableFuture<Void> update) {
    CompletableFuture<Void> next;
    synchronized (this) {
      Set<CompletableFuture<Void>> queue = byKey.get(key);
      queue.remove(update);
      if (queue.isEmpty()) {
        byKey.remove(key);
        return;
      }
      next = queue.iterator().next();
    }
    // After the client is closed, each update fails on the thread that starts it. Completing the
    // future on the timer's thread keeps a long queue from overflowing the stack.
    next.completeOnTimeout(null, 0, TimeUnit.NANOSECONDS);
  }
}
