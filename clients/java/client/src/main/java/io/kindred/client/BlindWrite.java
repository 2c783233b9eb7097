package io.kindred.client;

/** How a write without a context treats the key's existing versions. */
public enum BlindWrite implements Causality {
  /**
   * Replaces the versions on the coordinating replica. Concurrent writes can still create siblings.
   */
  OVERWRITE,
  /** Keeps all existing versions and adds a sibling. */
  ADD_SIBLING,
  /**
   * Fails with {@link ErrorReason#KEY_EXISTS} if the coordinating replica has a value. This is not
   * a lock: concurrent writes may both succeed and become siblings.
   */
  REJECT
}
