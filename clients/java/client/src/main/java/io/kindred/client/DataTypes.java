package io.kindred.client;

/**
 * A key, or one field of a key, that holds a CRDT. Each method selects a type, and the first change
 * creates the value. Changes don't require a prior read and never create siblings.
 */
public final class DataTypes {

  private final AsyncDataTypes async;

  DataTypes(AsyncDataTypes async) {
    this.async = async;
  }

  /**
   * Returns a counter.
   *
   * @return the counter; reuse it, because it batches concurrent additions
   */
  public Counter counter() {
    return new Counter(async.counter());
  }

  /**
   * Returns a counter that applies each addition exactly once, even if the client retries it. The
   * bucket must have {@code conflict_policy: linearizable}.
   *
   * <p>An addition that fails with {@link WriteOutcome#UNKNOWN} or {@link WriteOutcome#NOT_APPLIED}
   * is excluded from the total once a later addition succeeds. The exception is {@link
   * ErrorReason#WRITER_EXPIRED}, after which earlier additions with an unknown outcome may remain
   * counted. {@link WriteOutcome#NONE} means that the addition was counted, but the new value could
   * not be read.
   *
   * @return the counter; reuse it, because the server keeps state for each instance
   */
  public Counter exactCounter() {
    return new Counter(async.exactCounter());
  }

  /**
   * Returns a set of strings.
   *
   * @return the set
   */
  public SharedSet set() {
    return new SharedSet(async.set());
  }

  /**
   * Returns a boolean flag.
   *
   * @return the flag
   */
  public Flag flag() {
    return new Flag(async.flag());
  }

  /**
   * Returns a last-write-wins register.
   *
   * @return the register
   */
  public Register register() {
    return new Register(async.register());
  }

  /**
   * Returns a value that keeps the largest number offered.
   *
   * @return the maximum
   */
  public Extremum maximum() {
    return new Extremum(async.maximum());
  }

  /**
   * Returns a value that keeps the smallest number offered.
   *
   * @return the minimum
   */
  public Extremum minimum() {
    return new Extremum(async.minimum());
  }
}
