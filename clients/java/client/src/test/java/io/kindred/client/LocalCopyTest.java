package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import java.time.Instant;
import java.util.List;
import java.util.Optional;
import org.junit.jupiter.api.Test;

class LocalCopyTest {

  private static final Instant NOW = Instant.ofEpochSecond(1000);

  private final LocalCopy<Integer> copy = new LocalCopy<>();

  /** Returns a key whose value is the time of its write. */
  private static LocalCopy.State<Integer> state(String key, int writtenAt) {
    return state(key, writtenAt, Instant.MAX);
  }

  private static LocalCopy.State<Integer> state(String key, int writtenAt, Instant expiresAt) {
    return new LocalCopy.State<>(
        Utf8.encode(key),
        new TypedEvent.Changed<>(key, writtenAt, false),
        writtenAt,
        Instant.ofEpochSecond(writtenAt),
        expiresAt);
  }

  private List<Integer> values() {
    return List.copyOf(copy.entries().values());
  }

  @Test
  void servesTheOldCopyUntilAReloadEnds() {
    copy.apply(false, List.of(state("a", 1), state("b", 2), state("c", 3)), true, NOW);
    assertEquals(List.of(), copy.apply(true, List.of(state("c", 4), state("a", 1)), false, NOW));
    assertEquals(List.of(1, 2, 3), values());
    assertEquals(Optional.of(NOW), copy.staleSince());
    assertEquals(
        List.of(new TypedEvent.Deleted<>("b", false), state("c", 4).event()),
        copy.apply(false, List.of(), true, NOW));
    assertEquals(List.of(1, 4), values());
    assertEquals(Optional.empty(), copy.staleSince());
  }

  @Test
  void keepsANewerValueForAMinute() {
    copy.apply(false, List.of(state("a", 5), state("b", 5)), true, NOW);
    copy.apply(true, List.of(state("a", 1), state("b", 1)), true, NOW);
    copy.apply(false, List.of(state("a", 2), state("b", 6)), false, NOW);
    copy.tick(NOW.plus(LocalCopy.AHEAD_MAX).minusMillis(1));
    assertEquals(List.of(5, 6), values());
    copy.tick(NOW.plus(LocalCopy.AHEAD_MAX));
    assertEquals(List.of(2, 6), values());
  }

  @Test
  void dropsExpiredKeysOnceItHasBeenStaleForAWhile() {
    copy.apply(false, List.of(state("a", 1, Instant.EPOCH), state("b", 2)), true, NOW);
    assertEquals(List.of(), copy.tick(NOW));
    copy.markStale(NOW);
    assertEquals(List.of(), copy.tick(NOW.plus(LocalCopy.EXPIRY_DELAY).minusMillis(1)));
    copy.tick(NOW.plus(LocalCopy.EXPIRY_DELAY));
    assertEquals(List.of(2), values());
  }
}
