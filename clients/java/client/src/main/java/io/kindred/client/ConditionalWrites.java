package io.kindred.client;

/** Prepares a write that is applied only if a condition holds. Requires a linearizable bucket. */
public final class ConditionalWrites {

  private final AsyncConditionalWrites async;

  ConditionalWrites(AsyncConditionalWrites async) {
    this.async = async;
  }

  /**
   * Includes the key's current state in the result if the condition is false.
   *
   * @return a copy of this object with the new setting
   */
  public ConditionalWrites returningCurrent() {
    return new ConditionalWrites(async.returningCurrent());
  }

  /**
   * Sets the expiration of the value that a put stores.
   *
   * @param time a TTL, an absolute time, or {@link Expiry#keep()} to keep the current expiration
   * @return a copy of this object with the new setting
   */
  public ConditionalWrites expiring(Expiry time) {
    return new ConditionalWrites(async.expiring(time));
  }

  /**
   * Sets the request ID, so that you can safely retry the write after your program restarts.
   *
   * <p>An earlier call may have used the ID, so a failure has the outcome {@link
   * WriteOutcome#UNKNOWN} unless it is final for every attempt, as an invalid argument is.
   *
   * @param id an ID that is unique to this write and the same for all of its retries
   * @return a copy of this object with the new setting
   */
  public ConditionalWrites named(RequestId id) {
    return new ConditionalWrites(async.named(id));
  }

  /**
   * Stores a value if the condition is true.
   *
   * @param key the key
   * @param value the value to store
   * @return whether the value was stored, and the key's revision
   * @throws KindredException if the operation fails
   */
  public ConditionalResult put(Key key, Value value) {
    return Blocking.call(() -> async.put(key, value));
  }

  /**
   * Deletes a key if the condition is true.
   *
   * @param key the key
   * @return whether the key was deleted, and the key's revision
   * @throws KindredException if the operation fails
   */
  public ConditionalResult delete(Key key) {
    return Blocking.call(() -> async.delete(key));
  }
}
