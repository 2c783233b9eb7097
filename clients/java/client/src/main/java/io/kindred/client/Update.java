package io.kindred.client;

import java.util.Optional;
import java.util.function.Function;

/** The action that an update takes: put a value, delete the key, or leave it unchanged. */
public sealed interface Update {

  /**
   * Stores a value.
   *
   * @param value the value to store
   */
  record Put(Value value) implements Update {}

  /** Deletes the key. */
  record Delete() implements Update {}

  /** Leaves the key unchanged. */
  record Keep() implements Update {}

  /**
   * Stores a value.
   *
   * @param value the value to store
   * @return the update
   */
  static Update put(Value value) {
    return new Put(value);
  }

  /**
   * Deletes the key.
   *
   * @return the update
   */
  static Update delete() {
    return new Delete();
  }

  /**
   * Leaves the key unchanged and writes nothing.
   *
   * @return the update
   */
  static Update keep() {
    return new Keep();
  }

  /** Computes an update from the key's current value. */
  @FunctionalInterface
  interface Step extends Function<Optional<Value>, Update> {

    /**
     * Computes the update. If the previous write was definitely not applied, this method is called
     * again with the latest value, possibly on another thread.
     *
     * @param current the current value with any siblings resolved, or empty if the key is absent
     * @return the action to take
     */
    @Override
    Update apply(Optional<Value> current);
  }
}
