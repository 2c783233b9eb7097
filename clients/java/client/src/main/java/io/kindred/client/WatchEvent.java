package io.kindred.client;

/** An event from a {@link Watch}. */
public sealed interface WatchEvent {

  /**
   * A key has changed. Intermediate states may be skipped, and a state may be delivered twice.
   *
   * @param state the key's current state, including siblings; absent if the key was deleted
   * @param replayed true if the change was resent after the watch switched replicas, so you may
   *     already have seen a newer state
   */
  record Change(KeyState state, boolean replayed) implements WatchEvent {}

  /**
   * Earlier changes may have been missed. A watch that {@linkplain Watch#includingCurrent()
   * includes the current state} resends every existing key, and any key that is not resent before
   * {@link Synced} no longer exists. With any other watch, reread the keys after {@link Synced}.
   */
  record Gap() implements WatchEvent {}

  /**
   * Sent once after the watch starts and after every gap. Any earlier write that the watch has not
   * delivered is visible to every QUORUM read.
   */
  record Synced() implements WatchEvent {}
}
