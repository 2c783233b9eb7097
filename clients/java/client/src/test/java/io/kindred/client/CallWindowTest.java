package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.Test;

class CallWindowTest {

  private static final Duration HOUR = Duration.ofHours(1);

  private long nanos;
  private final CallWindow window = CallWindow.forLargeCalls(() -> nanos);

  @Test
  void admitsLargeCallsByTheirBytesInOrder() {
    CallWindow.Slot huge = window.tryEnter(8 << 20);
    CompletableFuture<CallWindow.Slot> first = window.await((4 << 20) - (64 << 10), HOUR);
    CompletableFuture<CallWindow.Slot> second = window.await(1, HOUR);
    CompletableFuture<CallWindow.Slot> third = window.await(1, HOUR);
    assertFalse(first.isDone());
    huge.release();
    assertTrue(first.isDone() && second.isDone());
    assertFalse(third.isDone());
  }

  @Test
  void holdsBackACallThatWouldProbablyTimeOutInFlight() {
    CallWindow.Slot slow = window.tryEnter(4 << 20);
    CompletableFuture<CallWindow.Slot> hasty = window.await(1, HOUR);
    CompletableFuture<CallWindow.Slot> patient = window.await(1, HOUR.multipliedBy(2));
    nanos = Duration.ofMinutes(40).toNanos();
    slow.succeeded();
    slow.release();
    assertFalse(hasty.isDone());
    assertTrue(patient.isDone());
  }
}
