package io.kindred.client;

import io.kindred.v1.Change;
import io.kindred.v1.MergedValue;
import java.util.concurrent.CompletableFuture;

/** A boolean CRDT. Enabling the flag wins over a concurrent disable. */
public final class AsyncFlag {

  private final AsyncDataTypes field;

  AsyncFlag(AsyncDataTypes field) {
    this.field = field;
  }

  /**
   * Enables the flag.
   *
   * @return whether the flag is enabled after the change
   */
  public CompletableFuture<Boolean> enable() {
    return field.change(Change.newBuilder().setFlag(true), MergedValue::getFlag);
  }

  /**
   * Disables the flag.
   *
   * @return true if the flag is still enabled because of a concurrent enable
   */
  public CompletableFuture<Boolean> disable() {
    return field.change(Change.newBuilder().setFlag(false), MergedValue::getFlag);
  }

  /**
   * Reads the flag.
   *
   * @return whether the flag is enabled; false if it does not exist
   */
  public CompletableFuture<Boolean> isEnabled() {
    return field.read(MergedValue::getFlag);
  }
}
