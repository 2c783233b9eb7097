package io.kindred.client;

/** An addition to a delete. See {@link KindredClient#remove}. */
public enum DeleteFlag {
  /**
   * Returns the state that the delete replaces. In a linearizable bucket, exactly one of several
   * concurrent deletes gets the value.
   */
  RETURN_PREVIOUS,
  /** Also erases the key's history, for example because a secret was stored by mistake. */
  PURGE
}
