package io.kindred.client;

/** Whether a failed operation's write was applied. */
public enum WriteOutcome {
  /**
   * No write failed. The operation was a read, or an update whose value was stored (see {@link
   * ConflictException#applied()}).
   */
  NONE,
  /** The write was not applied and will never become visible. */
  NOT_APPLIED,
  /** The write may have been applied, or may become visible later. */
  UNKNOWN
}
