package io.kindred.client;

import java.time.Instant;
import java.util.Objects;
import java.util.Optional;

/**
 * One of the concurrent versions ("siblings") of a key.
 *
 * @param value the stored value, or empty if the key was deleted or the value has expired
 * @param dot the dot of the write that created this version
 * @param clock the writes that the writer had seen, excluding this one
 * @param writtenAt the coordinating replica's hybrid clock time, with microsecond precision; used
 *     for display and last-write-wins, but never to order causally related versions
 * @param expireTime when the version expires, or empty if it never does
 */
public record Version(
    Optional<Value> value,
    Dot dot,
    VectorClock clock,
    Instant writtenAt,
    Optional<Instant> expireTime) {

  public Version {
    Objects.requireNonNull(value, "value");
    Objects.requireNonNull(dot, "dot");
    Objects.requireNonNull(clock, "clock");
    Objects.requireNonNull(writtenAt, "writtenAt");
    Objects.requireNonNull(expireTime, "expireTime");
  }

  /**
   * Returns whether this version has no value.
   *
   * @return true for a deletion or an expired value
   */
  public boolean isDeletion() {
    return value.isEmpty();
  }
}
