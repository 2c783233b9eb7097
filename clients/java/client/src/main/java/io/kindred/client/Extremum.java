package io.kindred.client;

import java.util.OptionalLong;

/** A CRDT that keeps the largest or smallest number written by any client. */
public final class Extremum {

  private final AsyncExtremum async;

  Extremum(AsyncExtremum async) {
    this.async = async;
  }

  /**
   * Stores a number if it is a new maximum (or minimum).
   *
   * @param number the candidate number
   * @return the resulting maximum or minimum
   * @throws KindredException if the operation fails
   */
  public long offer(long number) {
    return Blocking.call(() -> async.offer(number));
  }

  /**
   * Reads the current maximum or minimum.
   *
   * @return the number, or empty if none has been written
   * @throws KindredException if the operation fails
   */
  public OptionalLong value() {
    return Blocking.call(() -> async.value());
  }
}
