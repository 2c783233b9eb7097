package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import org.junit.jupiter.api.Test;

class UpdateQueueTest {

  @Test
  void passesStuckUpdateAndForgetsTheKey() throws Exception {
    UpdateQueue queue = new UpdateQueue();
    Key key = Key.of("default", "a");
    assertTrue(queue.enter(key, Duration.ofMillis(40), new CompletableFuture<>()).isDone());
    CompletableFuture<Void> next = new CompletableFuture<>();
    queue.enter(key, Duration.ofDays(1), next).get(1, TimeUnit.MINUTES);
    next.cancel(true);
    assertTrue(queue.isEmpty());
  }
}
