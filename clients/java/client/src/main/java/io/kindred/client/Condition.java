package io.kindred.client;

/** A precondition for a write to a linearizable bucket. The check and the write are atomic. */
public sealed interface Condition {

  /** Requires that the key has no value. */
  record Absent() implements Condition {}

  /** Requires that the key has a value. */
  record Present() implements Condition {}

  /**
   * Requires that the key has not been written since the given revision.
   *
   * @param revision the revision from an earlier response
   */
  record Revision(long revision) implements Condition {}

  /**
   * Requires that the current value has exactly this data. The condition also holds if the value
   * was changed and then changed back.
   *
   * @param data the expected data
   */
  record Data(Bytes data) implements Condition {}

  /**
   * Requires that the key has no value.
   *
   * @return the condition
   */
  static Condition absent() {
    return new Absent();
  }

  /**
   * Requires that the key has a value.
   *
   * @return the condition
   */
  static Condition present() {
    return new Present();
  }

  /**
   * Requires that the key has not been written since the given revision.
   *
   * @param revision the revision from an earlier response
   * @return the condition
   */
  static Condition revision(long revision) {
    return new Revision(revision);
  }

  /**
   * Requires that the current value has exactly this data. The condition also holds if the value
   * was changed and then changed back.
   *
   * @param data the expected data
   * @return the condition
   */
  static Condition data(Bytes data) {
    return new Data(data);
  }
}
