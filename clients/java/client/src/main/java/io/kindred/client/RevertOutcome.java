package io.kindred.client;

/** What a revert did to a key, or would do in a dry run. A later release can add constants. */
public enum RevertOutcome {
  /** The key got its earlier value. */
  RESTORED,
  /** The key was deleted, because it had no value at that point. */
  DELETED,
  /** The key already had its earlier state. */
  UNCHANGED,
  /** The key was skipped, because it was written after the revert had started. */
  CHANGED_SINCE,
  /** The key was skipped, because its history doesn't reach that time. */
  OUT_OF_REACH,
  /** The key's write was rejected, for example for lack of a permission. */
  FAILED;

  static RevertOutcome of(io.kindred.v1.RevertOutcome outcome) {
    return switch (outcome) {
      case REVERT_OUTCOME_RESTORED -> RESTORED;
      case REVERT_OUTCOME_DELETED -> DELETED;
      case REVERT_OUTCOME_UNCHANGED -> UNCHANGED;
      case REVERT_OUTCOME_CHANGED_SINCE -> CHANGED_SINCE;
      case REVERT_OUTCOME_OUT_OF_REACH -> OUT_OF_REACH;
      case REVERT_OUTCOME_FAILED, REVERT_OUTCOME_UNSPECIFIED, UNRECOGNIZED -> FAILED;
    };
  }
}
