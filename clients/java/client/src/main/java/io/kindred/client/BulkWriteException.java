package io.kindred.client;

import java.util.Collections;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Optional;

/**
 * Thrown when {@link TypedBucket#putMany} or {@link TypedBucket#deleteMany} fails for some keys. It
 * has the code and the reason of the first failure. Its outcome is unknown unless nothing was
 * applied.
 */
public final class BulkWriteException extends KindredException {

  private static final long serialVersionUID = 1L;

  private final transient Map<String, KindredException> failed;

  BulkWriteException(String message, WriteOutcome outcome, Map<String, KindredException> failed) {
    this(message, outcome, failed, failed.values().iterator().next());
  }

  private BulkWriteException(
      String message,
      WriteOutcome outcome,
      Map<String, KindredException> failed,
      KindredException first) {
    super(
        message,
        first.code(),
        outcome,
        first.detail(),
        Optional.empty(),
        first.attempts(),
        first.endpoint(),
        first);
    this.failed = Collections.unmodifiableMap(new LinkedHashMap<>(failed));
  }

  /**
   * Returns the keys that were not definitely written. Every other key was written.
   *
   * @return the error of each key, whose outcome is either not applied or unknown
   */
  public Map<String, KindredException> failed() {
    return failed;
  }

  /** Returns true only if nothing was applied, because a new call doesn't reuse request IDs. */
  @Override
  public boolean safeToRetry() {
    return outcome() == WriteOutcome.NOT_APPLIED;
  }
}
