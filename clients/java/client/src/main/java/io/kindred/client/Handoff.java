package io.kindred.client;

/** Whether fallback nodes count toward a write's consistency level. */
public enum Handoff {
  /**
   * Only the key's replicas count. A QUORUM read is guaranteed to see a QUORUM write only in this
   * mode.
   */
  STRICT,
  /** Fallback nodes also count once they have durably stored a hint (Dynamo's sloppy quorum). */
  SLOPPY
}
