package io.kindred.client;

import com.google.protobuf.ByteString;
import io.kindred.v1.WatchResponse;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.TreeMap;

/**
 * Decides what a mirror holds after each message of its watch, and as time passes. This class is
 * thread-safe, and each method is one step.
 *
 * @param <T> the value type
 */
final class LocalCopy<T> {

  /**
   * How long a stale mirror waits before it drops expired keys. A watch doesn't see the renewals of
   * a lock, so the keys that are attached to one can look expired.
   */
  static final Duration EXPIRY_DELAY = Duration.ofSeconds(5);

  /** How long a value that is newer than the cluster's stays, before its write counts as lost. */
  static final Duration AHEAD_MAX = Duration.ofMinutes(1);

  /**
   * The state of a key.
   *
   * @param content the stored values or the CRDT, or null if the key is absent
   * @param writtenAt the time of the latest write, or null if a read of the key can't go back
   * @param expiresAt when the last value expires
   */
  record State<T>(
      ByteString key, TypedEvent<T> event, Object content, Instant writtenAt, Instant expiresAt) {

    static <T> State<T> of(KeyState state, TypedEvent<T> event) {
      ByteString key = state.key().key().toByteString();
      if (state.result().isEmpty()) {
        return new State<>(key, event, state.merged(), null, Instant.MAX);
      }
      List<Version> versions = state.result().get().versions();
      List<Version> values = versions.stream().filter(version -> !version.isDeletion()).toList();
      if (values.isEmpty()) {
        return absent(key);
      }
      boolean isLinearizable = state.result().get().revision().isPresent();
      return new State<>(
          key,
          event,
          values.stream().map(Version::value).toList(),
          isLinearizable
              ? null
              : Collections.max(versions.stream().map(Version::writtenAt).toList()),
          Collections.max(
              values.stream().map(one -> one.expireTime().orElse(Instant.MAX)).toList()));
    }

    static <T> State<T> absent(ByteString key) {
      return new State<>(
          key, new TypedEvent.Deleted<>(key.toStringUtf8(), false), null, null, Instant.MAX);
    }
  }

  /** The cluster's state of a key for which the mirror has a newer one. */
  private record Behind<T>(State<T> state, Instant since) {}

  private final Map<ByteString, State<T>> keys = sorted();
  private final Map<ByteString, Behind<T>> behind = sorted();

  /** The next copy, from a gap until the watch has caught up, or null. */
  private Map<ByteString, State<T>> loading = sorted();

  private Instant staleSince;

  private static <V> Map<ByteString, V> sorted() {
    return new TreeMap<>(ByteString.unsignedLexicographicalComparator());
  }

  synchronized Optional<TypedEvent<T>> get(ByteString key) {
    return Optional.ofNullable(keys.get(key)).map(State::event);
  }

  synchronized Map<String, T> entries() {
    Map<String, T> entries = new LinkedHashMap<>();
    for (State<T> state : keys.values()) {
      if (state.event() instanceof TypedEvent.Changed<T> changed) {
        entries.put(changed.key(), changed.value());
      }
    }
    return Collections.unmodifiableMap(entries);
  }

  synchronized Optional<Instant> staleSince() {
    return Optional.ofNullable(staleSince);
  }

  synchronized void markStale(Instant now) {
    staleSince = staleSince == null ? now : staleSince;
  }

  synchronized void reload(Instant now) {
    markStale(now);
    loading = sorted();
  }

  /** Applies one message with its decoded states, and returns the changes that readers can see. */
  synchronized List<TypedEvent<T>> apply(
      WatchResponse message, List<State<T>> states, Instant now) {
    if (message.getGap()) {
      reload(now);
    }
    List<TypedEvent<T>> changes = new ArrayList<>();
    for (State<T> state : states) {
      if (loading != null) {
        loading.put(state.key(), state);
      } else if (behind.containsKey(state.key())) {
        setUnlessOlder(state, now, changes);
      } else {
        set(state, changes);
      }
    }
    if (message.getSynced() && loading != null) {
      keys.keySet().forEach(key -> loading.computeIfAbsent(key, State::absent));
      loading.values().forEach(state -> setUnlessOlder(state, now, changes));
      loading = null;
    }
    if (loading == null && !message.getCatchingUp()) {
      staleSince = null;
    }
    return changes;
  }

  /** Gives up the values that the cluster has lost, and drops expired keys that no node reports. */
  synchronized List<TypedEvent<T>> tick(Instant now) {
    List<State<T>> due = new ArrayList<>();
    if (staleSince == null) {
      behind.forEach(
          (key, older) -> {
            if (!now.isBefore(older.since().plus(AHEAD_MAX))
                || !now.isBefore(keys.get(key).expiresAt())) {
              due.add(older.state());
            }
          });
    } else if (!now.isBefore(staleSince.plus(EXPIRY_DELAY))) {
      keys.values().stream()
          .filter(state -> !now.isBefore(state.expiresAt()))
          .forEach(state -> due.add(State.absent(state.key())));
    }
    List<TypedEvent<T>> changes = new ArrayList<>();
    due.forEach(state -> set(state, changes));
    return changes;
  }

  private void setUnlessOlder(State<T> state, Instant now, List<TypedEvent<T>> changes) {
    Instant ours = keys.containsKey(state.key()) ? keys.get(state.key()).writtenAt() : null;
    if (ours == null || state.writtenAt() == null || !state.writtenAt().isBefore(ours)) {
      set(state, changes);
    } else {
      behind.compute(
          state.key(), (key, old) -> new Behind<>(state, old == null ? now : old.since()));
    }
  }

  private void set(State<T> state, List<TypedEvent<T>> changes) {
    behind.remove(state.key());
    State<T> old =
        state.content() == null ? keys.remove(state.key()) : keys.put(state.key(), state);
    if (!Objects.equals(old == null ? null : old.content(), state.content())) {
      changes.add(state.event());
    }
  }
}
