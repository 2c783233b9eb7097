package io.kindred.client;

/** A boolean CRDT. Enabling the flag wins over a concurrent disable. */
public final class Flag {

  private final AsyncFlag async;

  Flag(AsyncFlag async) {
    this.async = async;
  }

  /**
   * Enables the flag.
   *
   * @return whether the flag is enabled after the change
   * @throws KindredException if the operation fails
   */
  public boolean enable() {
    return Blocking.call(() -> async.enable());
  }

  /**
   * Disables the flag.
   *
   * @return true if the flag is still enabled because of a concurrent enable
   * @throws KindredException if the operation fails
   */
  public boolean disable() {
    return Blocking.call(() -> async.disable());
  }

  /**
   * Reads the flag.
   *
   * @return whether the flag is enabled; false if it does not exist
   * @throws KindredException if the operation fails
   */
  public boolean isEnabled() {
    return Blocking.call(() -> async.isEnabled());
  }
}
