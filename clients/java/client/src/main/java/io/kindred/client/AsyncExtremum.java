package io.kindred.client;

import io.kindred.v1.Change;
import io.kindred.v1.MergedValue;
import java.util.OptionalLong;
import java.util.concurrent.CompletableFuture;

/** A CRDT that keeps the largest or smallest number written by any client. */
public final class AsyncExtremum {

  enum Kind {
    MAXIMUM,
    MINIMUM
  }

  private final AsyncDataTypes field;
  private final Kind kind;

  AsyncExtremum(AsyncDataTypes field, Kind kind) {
    this.field = field;
    this.kind = kind;
  }

  /**
   * Stores a number if it is a new maximum (or minimum).
   *
   * @param number the candidate number
   * @return the resulting maximum or minimum
   */
  public CompletableFuture<Long> offer(long number) {
    Change.Builder change = Change.newBuilder();
    return kind == Kind.MAXIMUM
        ? field.change(change.setAtLeast(number), MergedValue::getAtLeast)
        : field.change(change.setAtMost(number), MergedValue::getAtMost);
  }

  /**
   * Reads the current maximum or minimum.
   *
   * @return the number, or empty if none has been written
   */
  public CompletableFuture<OptionalLong> value() {
    return field.read(this::number);
  }

  private OptionalLong number(MergedValue value) {
    if (kind == Kind.MAXIMUM) {
      return value.hasAtLeast() ? OptionalLong.of(value.getAtLeast()) : OptionalLong.empty();
    }
    return value.hasAtMost() ? OptionalLong.of(value.getAtMost()) : OptionalLong.empty();
  }
}
