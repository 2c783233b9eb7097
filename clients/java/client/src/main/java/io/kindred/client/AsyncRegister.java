package io.kindred.client;

import io.kindred.v1.Change;
import io.kindred.v1.MergedValue;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/** A CRDT that keeps the most recently assigned value. */
public final class AsyncRegister {

  private final AsyncDataTypes field;

  AsyncRegister(AsyncDataTypes field) {
    this.field = field;
  }

  /**
   * Assigns a value.
   *
   * @param value the new value
   * @return the register's value after the call, which may come from a more recent assignment by
   *     another client
   */
  public CompletableFuture<Optional<Value>> assign(Value value) {
    return field.change(
        Change.newBuilder().setAssign(Requests.value(value)), AsyncRegister::assigned);
  }

  /**
   * Reads the register.
   *
   * @return the value, or empty if none has been assigned
   */
  public CompletableFuture<Optional<Value>> value() {
    return field.read(AsyncRegister::assigned);
  }

  private static Optional<Value> assigned(MergedValue value) {
    return value.hasAssign() ? Optional.of(Responses.value(value.getAssign())) : Optional.empty();
  }
}
