package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import io.kindred.v1.WatchResponse;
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

  private List<TypedEvent<Integer>> apply(
      boolean gap, List<LocalCopy.State<Integer>> states, boolean synced) {
    WatchResponse message = WatchResponse.newBuilder().setGap(gap).setSynced(synced).build();
    return copy.apply(message, states, NOW);
  }

  private List<Integer> values() {
    return List.copyOf(copy.entries().values());
  }

  @Test
  void servesTheOldCopyUntilAReloadEnds() {
    apply(false, List.of(state("a", 1), state("b", 2), state("c", 3)), true);
    assertEquals(List.of(), apply(true, List.of(state("c", 4), state("a", 1)), false));
    assertEquals(List.of(1, 2, 3), values());
    assertEquals(Optional.of(NOW), copy.staleSince());
    assertEquals(
        List.of(new TypedEvent.Deleted<>("b", false), state("c", 4).event()),
        apply(false, List.of(), true));
    assertEquals(List.of(1, 4), values());
    assertEquals(Optional.empty(), copy.staleSince());
  }

  @Test
  void staysStaleWhileItsWatchIsCatchingUp() {
    apply(false, List.of(), true);
    copy.markStale(NOW);
    copy.apply(WatchResponse.newBuilder().setCatchingUp(true).build(), List.of(), NOW);
    assertEquals(Optional.of(NOW), copy.staleSince());
    apply(false, List.of(), false);
    assertEquals(Optional.empty(), copy.staleSince());
  }

  @Test
  void keepsANewerValueForAMinute() {
    apply(false, List.of(state("a", 5), state("b", 5)), true);
    apply(true, List.of(state("a", 1), state("b", 1)), true);
    apply(false, List.of(state("a", 2), state("b", 6)), false);
    copy.tick(NOW.plus(LocalCopy.AHEAD_MAX).minusMillis(1));
    assertEquals(List.of(5, 6), values());
    copy.tick(NOW.plus(LocalCopy.AHEAD_MAX));
    assertEquals(List.of(2, 6), values());
  }

  @Test
  void dropsExpiredKeysOnceItHasBeenStaleForAWhile() {
    apply(false, List.of(state("a", 1, Instant.EPOCH), state("b", 2)), true);
    assertEquals(List.of(), copy.tick(NOW));
    copy.markStale(NOW);
    assertEquals(List.of(), copy.tick(NOW.plus(LocalCopy.EXPIRY_DELAY).minusMillis(1)));
    copy.tick(NOW.plus(LocalCopy.EXPIRY_DELAY));
    assertEquals(List.of(2), values());
  }
}
