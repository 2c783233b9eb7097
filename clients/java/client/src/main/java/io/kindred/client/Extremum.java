package io.kindred.client;

import java.util.OptionalLong;

/** A CRDT that keeps the largest or smallest number that any client has offered. */
public final class Extremum {

  private final AsyncExtremum async;

  Extremum(AsyncExtremum async) {
    this.async = async;
  }

  /**
   * Offers a number, which is kept if it is the new maximum or minimum.
   *
   * @param number the number to offer
   * @return the resulting maximum or minimum
   * @throws KindredException if the operation fails
   */
  public long offer(long number) {
    return Blocking.call(() -> async.offer(number));
  }

  /**
   * Reads the current maximum or minimum.
   *
   * @return the number, or empty if none has been offered
   * @throws KindredException if the operation fails
   */
  public OptionalLong value() {
    return Blocking.call(() -> async.value());
  }
}
