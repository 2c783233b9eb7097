package io.kindred.client;

/**
 * A CRDT counter. Concurrent additions are never lost.
 *
 * <p>At most one request is in flight. Additions made during that request are combined into the
 * next one, so share this object among threads.
 */
public final class Counter {

  private final AsyncCounter async;

  Counter(AsyncCounter async) {
    this.async = async;
  }

  /**
   * Adds to the counter. An addition that is canceled before it is sent is not counted.
   *
   * @param amount the amount to add, which may be negative
   * @return the new value, clamped to the range of a long
   * @throws KindredException if the operation fails
   */
  public long add(long amount) {
    return Blocking.call(() -> async.add(amount));
  }

  /**
   * Adds to the counter in a request of its own. If the outcome is unknown, call this method again
   * with the same arguments. For 10 minutes, the amount counts at most once.
   *
   * @param amount the amount to add, which may be negative
   * @param id your request ID for this addition
   * @return the new value, clamped to the range of a long
   * @throws KindredException if the operation fails
   */
  public long addOnce(long amount, RequestId id) {
    return Blocking.call(() -> async.addOnce(amount, id));
  }

  /**
   * Subtracts from the counter.
   *
   * @param amount the amount to subtract, which may be negative
   * @return the new value, clamped to the range of a long
   * @throws KindredException if the operation fails
   */
  public long subtract(long amount) {
    return Blocking.call(() -> async.subtract(amount));
  }

  /**
   * Reads the counter.
   *
   * @return the value, or 0 if the counter does not exist
   * @throws KindredException if the operation fails
   */
  public long value() {
    return Blocking.call(() -> async.value());
  }

  /**
   * Reads the counter and its expiration time.
   *
   * @return the counter's state
   * @throws KindredException if the operation fails
   */
  public CounterState read() {
    return Blocking.call(async::read);
  }
}
