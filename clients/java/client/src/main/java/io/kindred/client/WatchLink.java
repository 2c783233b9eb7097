package io.kindred.client;

import java.time.Instant;
import java.util.Objects;
import java.util.Optional;
import java.util.function.Consumer;

/** Tracks whether a watch has started, and whether it is connected. This class is thread-safe. */
final class WatchLink {

  private final String bucket;
  private volatile Consumer<Optional<KindredException>> listener = error -> {};
  private volatile boolean hasStarted;
  private volatile Instant disconnectedSince;

  WatchLink(String bucket) {
    this.bucket = bucket;
  }

  String bucket() {
    return bucket;
  }

  boolean hasStarted() {
    return hasStarted;
  }

  Optional<Instant> disconnectedSince() {
    return Optional.ofNullable(disconnectedSince);
  }

  void setListener(Consumer<Optional<KindredException>> next) {
    listener = Objects.requireNonNull(next, "listener");
  }

  /** Returns the link of a new watch that has the same listener. */
  WatchLink copy() {
    WatchLink copy = new WatchLink(bucket);
    copy.listener = listener;
    return copy;
  }

  void received() {
    hasStarted = true;
    if (disconnectedSince != null) {
      disconnectedSince = null;
      listener.accept(Optional.empty());
    }
  }

  void interrupted(KindredException error) {
    if (disconnectedSince == null) {
      disconnectedSince = Instant.now();
      listener.accept(Optional.of(error));
    }
  }
}
