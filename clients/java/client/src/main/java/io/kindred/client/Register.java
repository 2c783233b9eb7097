package io.kindred.client;

import java.util.Optional;

/** A CRDT that keeps the most recently assigned value. */
public final class Register {

  private final AsyncRegister async;

  Register(AsyncRegister async) {
    this.async = async;
  }

  /**
   * Assigns a value.
   *
   * @param value the new value
   * @return the register's value after the call, which may come from a more recent assignment by
   *     another client
   * @throws KindredException if the operation fails
   */
  public Optional<Value> assign(Value value) {
    return Blocking.call(() -> async.assign(value));
  }

  /**
   * Reads the register.
   *
   * @return the value, or empty if none has been assigned
   * @throws KindredException if the operation fails
   */
  public Optional<Value> value() {
    return Blocking.call(() -> async.value());
  }
}
