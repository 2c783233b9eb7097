package io.kindred.client;

/** How a read handles a key that has siblings. */
public enum ConflictMode {
  /** Returns every sibling. */
  RETURN_ALL,
  /**
   * Returns the most recently written sibling. The context still covers all siblings, so a put with
   * that context also replaces the siblings that were not returned.
   */
  PICK_LATEST,
  /** Fails with {@link ErrorReason#CONFLICT} and includes the context in the error. */
  FAIL
}
