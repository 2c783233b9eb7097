package io.kindred.client;

/** An event from a {@link Watch}. */
public sealed interface WatchEvent {

  /**
   * A key has changed. Intermediate states may be skipped, and a state may be delivered twice.
   *
   * @param state the key's current state, including siblings; absent if the key was deleted
   * @param replayed true if the watch has switched replicas, so you may already have seen this
   *     state
   */
  record Change(KeyState state, boolean replayed) implements WatchEvent {}

  /**
   * The watch may have missed changes. If the watch {@linkplain Watch#includingCurrent() includes
   * the current state}, it now resends every existing key. Any key that is not resent before the
   * next {@link Synced} event no longer exists. If the watch doesn't include the current state,
   * reread the keys after the next {@link Synced} event.
   */
  record Gap() implements WatchEvent {}

  /**
   * The watch has caught up. This event is sent once after the watch starts and once after each
   * gap. Every write made before this event is either delivered by the watch or visible to a QUORUM
   * read.
   */
  record Synced() implements WatchEvent {}
}
