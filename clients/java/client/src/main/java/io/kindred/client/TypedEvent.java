package io.kindred.client;

/**
 * An event from {@link TypedBucket#watch}.
 *
 * @param <T> the value type
 */
public sealed interface TypedEvent<T> {

  /**
   * A key has a new value. Intermediate values may be skipped, and a value may be delivered twice.
   *
   * @param <T> the value type
   * @param key the key
   * @param value the value, with any siblings resolved
   * @param replayed true if the change was resent, so you may already have seen it
   */
  record Changed<T>(String key, T value, boolean replayed) implements TypedEvent<T> {}

  /**
   * A key was deleted.
   *
   * @param <T> the value type
   * @param key the key
   * @param replayed true if the change was resent, so you may already have seen it
   */
  record Deleted<T>(String key, boolean replayed) implements TypedEvent<T> {}

  /**
   * A key has changed, but its value can't be decoded or resolved. The watch continues.
   *
   * @param <T> the value type
   * @param key the key
   * @param error a {@link DecodeException} or a {@link ConflictException}
   */
  record Unreadable<T>(String key, RuntimeException error) implements TypedEvent<T> {}

  /**
   * The watch may have missed changes. Read the keys again after the next {@link Synced} event.
   *
   * @param <T> the value type
   */
  record Gap<T>() implements TypedEvent<T> {}

  /**
   * The watch has caught up. This event is sent once after the watch starts and after each gap.
   *
   * @param <T> the value type
   */
  record Synced<T>() implements TypedEvent<T> {}
}
