package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Context;
import java.time.Duration;
import java.util.concurrent.Callable;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

class UpdateQueueTest {

  @Test
  void passesStuckUpdateAndForgetsTheKey() throws Exception {
    UpdateQueue queue = new UpdateQueue();
    Key key = Key.of("default", "a");
    assertTrue(
        queue.enter(key, Duration.ofMillis(40), new CompletableFuture<>(), () -> false).isDone());
    CompletableFuture<Void> next = new CompletableFuture<>();
    queue.enter(key, Duration.ofDays(1), next, () -> false).get(1, TimeUnit.MINUTES);
    next.cancel(true);
    assertTrue(queue.isEmpty());
  }

  @Test
  void waitsForOnlyASmallPartOfTheCallersDeadline() throws Exception {
    UpdateQueue queue = new UpdateQueue();
    Key key = Key.of("default", "a");
    CompletableFuture<Void> result = new CompletableFuture<>();
    Callable<CompletableFuture<Void>> enter =
        () -> queue.enter(key, Duration.ofDays(1), result, () -> false);
    // Each of these updates holds up the queue for a second.
    for (int i = 0; i < 600; i++) {
      enter.call();
    }
    ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();
    try {
      Context.ROOT
          .withDeadlineAfter(2, TimeUnit.SECONDS, timer)
          .call(enter)
          .get(1, TimeUnit.MINUTES);
    } finally {
      result.complete(null);
      timer.shutdownNow();
    }
  }
}
