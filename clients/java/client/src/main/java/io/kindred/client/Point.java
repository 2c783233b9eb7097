package io.kindred.client;

import io.kindred.v1.HistoryPoint;
import java.time.Instant;

/** A point in the history of a key. */
public final class Point {

  private final HistoryPoint message;

  private Point(HistoryPoint.Builder message) {
    this.message = message.build();
  }

  /**
   * Selects the state at a time.
   *
   * @param time a time that is not in the future
   * @return the point
   */
  public static Point time(Instant time) {
    return new Point(HistoryPoint.newBuilder().setTime(Requests.timestamp(time)));
  }

  /**
   * Selects the state that a write stored.
   *
   * @param version the write's {@link HistoryEntry#version()}
   * @return the point
   */
  public static Point version(String version) {
    return new Point(HistoryPoint.newBuilder().setVersion(version));
  }

  HistoryPoint toMessage() {
    return message;
  }
}
