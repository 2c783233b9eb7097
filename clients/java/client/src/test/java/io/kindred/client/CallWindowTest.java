package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Objects;
import java.util.concurrent.CompletableFuture;
import java.util.stream.Stream;
import org.junit.jupiter.api.Test;

class CallWindowTest {

  private static final Duration HOUR = Duration.ofHours(1);

  private long nanos;
  private final CallWindow window = CallWindow.forLargeCalls(() -> nanos);

  @Test
  void admitsLargeCallsByTheirBytesInOrder() {
    CallWindow.Slot huge = window.tryEnter(8 << 20);
    CompletableFuture<CallWindow.Slot> first =
        window.await((4 << 20) - (64 << 10), HOUR, Duration.ZERO);
    CompletableFuture<CallWindow.Slot> second = window.await(1, HOUR, Duration.ZERO);
    CompletableFuture<CallWindow.Slot> third = window.await(1, HOUR, Duration.ZERO);
    assertFalse(first.isDone());
    huge.release();
    assertTrue(first.isDone() && second.isDone());
    assertFalse(third.isDone());
  }

  @Test
  void followsTheSpeedOfItsCalls() {
    CallWindow small = CallWindow.forSmallCalls(() -> nanos);
    small.narrow();
    small.widen();
    List<Integer> widths = new ArrayList<>();
    for (int seconds : List.of(0, 0, 0, 0, 1, 1)) {
      List<CallWindow.Slot> slots =
          Stream.generate(() -> small.tryEnter(0)).takeWhile(Objects::nonNull).toList();
      nanos += Duration.ofSeconds(seconds).toNanos();
      slots.forEach(CallWindow.Slot::succeeded);
      slots.forEach(CallWindow.Slot::release);
      widths.add(slots.size());
    }
    assertEquals(List.of(64, 128, 256, 512, 512, 64), widths);
  }

  @Test
  void holdsBackACallThatWouldProbablyTimeOutInFlight() {
    CallWindow.Slot slow = window.tryEnter(4 << 20);
    CompletableFuture<CallWindow.Slot> hasty = window.await(1, HOUR, Duration.ZERO);
    CompletableFuture<CallWindow.Slot> patient =
        window.await(1, HOUR.multipliedBy(2), Duration.ZERO);
    nanos = Duration.ofMinutes(40).toNanos();
    slow.succeeded();
    slow.release();
    assertFalse(hasty.isDone());
    assertTrue(patient.isDone());
  }

  @Test
  void extendsTheDeadlineByTheWaitUpToTheLastSuccess() {
    CallWindow.Slot succeeding = window.tryEnter(1);
    final CallWindow.Slot failing = window.tryEnter(1);
    final CompletableFuture<CallWindow.Slot> capped = window.await(4 << 20, HOUR, HOUR);
    final CompletableFuture<CallWindow.Slot> patient = window.await(1, HOUR, Duration.ofHours(9));
    nanos = Duration.ofHours(3).toNanos();
    succeeding.succeeded();
    succeeding.release();
    nanos += Duration.ofMinutes(10).toNanos();
    failing.release();
    assertFalse(capped.isDone());
    assertEquals(Duration.ofHours(3), patient.getNow(null).extension());
  }
}
