package io.kindred.client;

import io.grpc.Context;
import io.grpc.Deadline;
import java.time.Duration;
import java.util.HashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.BooleanSupplier;

/**
 * Runs a client's updates of one key one after another. If they raced, each would store and read
 * the siblings of all the others.
 *
 * <p>The queue only saves work, so it must not fail an update. Every wait has a limit, which keeps
 * a nested update or a stuck function from blocking the key, and an update's timeout starts after
 * its wait.
 */
final class UpdateQueue {

  /** An update holds up the next one for at most this long, or for a quarter of its own timeout. */
  private static final long HOLD_NANOS_MAX = TimeUnit.SECONDS.toNanos(1);

  /** Each key's updates in order. A future completes when its update becomes the first. */
  private final Map<Key, Set<CompletableFuture<Void>>> byKey = new HashMap<>();

  /**
   * Queues an update until its result completes. The returned future completes when the update is
   * first in the queue, or has waited for half of its timeout.
   *
   * @param inFunction returns true while the caller's function runs
   */
  CompletableFuture<Void> enter(
      Key key, Duration timeout, CompletableFuture<?> result, BooleanSupplier inFunction) {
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
    left.thenRun(() -> leave(key, first, !result.isDone() && inFunction.getAsBoolean()));
    long holdNanos = Math.min(HOLD_NANOS_MAX, timeout.toNanos() / 4);
    first.thenRun(() -> left.completeOnTimeout(null, holdNanos, TimeUnit.NANOSECONDS));
    long waitNanos = timeout.toNanos() / 2;
    Deadline deadline = Context.current().getDeadline();
    if (deadline != null) {
      // The caller's deadline can't start after the wait, so the update keeps nearly all of that
      // time.
      waitNanos = Math.min(waitNanos, deadline.timeRemaining(TimeUnit.NANOSECONDS) / 20);
    }
    return first.copy().completeOnTimeout(null, waitNanos, TimeUnit.NANOSECONDS);
  }

  synchronized boolean isEmpty() {
    return byKey.isEmpty();
  }

  private void leave(Key key, CompletableFuture<Void> update, boolean isSlow) {
    List<CompletableFuture<Void>> started;
    synchronized (this) {
      Set<CompletableFuture<Void>> queue = byKey.get(key);
      if (queue == null || !queue.remove(update)) {
        return;
      }
      // A slow function releases all updates at once. If they passed it one by one, the later ones
      // would read its sibling.
      if (isSlow || queue.isEmpty()) {
        started = List.copyOf(byKey.remove(key));
      } else {
        started = List.of(queue.iterator().next());
      }
    }
    // After the client is closed, each update fails on the thread that starts it. Completing the
    // future on the timer's thread keeps a long queue from overflowing the stack.
    started.forEach(next -> next.completeOnTimeout(null, 0, TimeUnit.NANOSECONDS));
  }
}
