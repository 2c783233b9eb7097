package io.kindred.client;

/** Whether fallback nodes count toward a write's consistency level. */
public enum Handoff {
  /** Only replicas count. QUORUM reads rely on this to see the write. */
  STRICT,
  /** A hint that a fallback node has stored durably also counts (Dynamo's sloppy quorum). */
  SLOPPY
}
