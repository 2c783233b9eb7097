package io.kindred.client;

import java.util.List;

/**
 * The result of reverting many keys.
 *
 * @param restored the number of keys that got their earlier value
 * @param deleted the number of keys that were deleted, because they had no value at that time
 * @param unchanged the number of keys that already had their earlier state
 * @param skipped the keys that were not reverted
 */
public record RevertPrefixResult(
    long restored, long deleted, long unchanged, List<Skipped> skipped) {

  /**
   * A key that a revert left as it was.
   *
   * @param key the key
   * @param outcome CHANGED_SINCE, OUT_OF_REACH or FAILED
   * @param reason why the key is out of reach or has failed
   */
  public record Skipped(Key key, RevertOutcome outcome, String reason) {}
}
