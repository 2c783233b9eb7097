package io.kindred.client;

/**
 * Provides access to the CRDT stored in a key or in one field of a key. Each method returns a
 * handle for one data type. The CRDT is created by the first change. Changes don't require a prior
 * read and never create siblings.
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
   * <p>If an addition fails with {@link WriteOutcome#UNKNOWN} or {@link WriteOutcome#NOT_APPLIED},
   * the next successful addition ensures that the failed one is not counted. However, after a
   * {@link ErrorReason#WRITER_EXPIRED} error, earlier additions with an unknown outcome may remain
   * in the total.
   *
   * <p>If an addition fails with {@link WriteOutcome#NONE}, it was counted, but the new value could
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
   * Returns a max register, which keeps the largest number written to it.
   *
   * @return the max register
   */
  public Extremum maximum() {
    return new Extremum(async.maximum());
  }

  /**
   * Returns a min register, which keeps the smallest number written to it.
   *
   * @return the min register
   */
  public Extremum minimum() {
    return new Extremum(async.minimum());
  }
}
