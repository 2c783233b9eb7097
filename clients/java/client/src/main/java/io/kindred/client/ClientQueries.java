package io.kindred.client;

import io.kindred.v1.WatchRequest;

/** The calls of {@link KindredClient} on ranges of keys and on their history. */
abstract class ClientQueries {

  abstract KindredAsyncClient async();

  /**
   * Lists or counts the keys in a range.
   *
   * @param range the keys to scan
   * @return a scan, which sends no request until you iterate over it
   */
  public Scan<Key> scan(KeyRange range) {
    return Scan.of(async().engine(), range, async().defaultRead());
  }

  /**
   * Works like {@link TypedBucket#deletePrefix}, but also reports how many keys it skipped.
   *
   * @param bucket the name of the bucket or group
   * @param prefix the prefix, which must not be empty
   * @return the numbers of deleted and skipped keys
   */
  public DeletePrefixResult deletePrefix(String bucket, String prefix) {
    return RangeDeletion.run(
        async().engine(), KeyRange.nonEmptyPrefix(bucket, prefix, "deleteAll"), false);
  }

  /**
   * Watches a range of keys for changes by any client.
   *
   * @param range the keys to watch, including keys that are created later
   * @return a watch, which sends no request until you iterate over it
   */
  public Watch watch(KeyRange range) {
    return new Watch(
        async().engine(), WatchRequest.newBuilder().setRange(range.toMessage()).build());
  }

  /**
   * Watches one key for changes by any client.
   *
   * @param key the key
   * @return a watch, which sends no request until you iterate over it
   */
  public Watch watch(Key key) {
    return new Watch(async().engine(), WatchRequest.newBuilder().setKey(Requests.key(key)).build());
  }

  /**
   * Lists the key groups of a bucket that contain a value.
   *
   * @param bucket the bucket
   * @return a scan of the groups' names
   */
  public Scan<String> groups(String bucket) {
    return scan(KeyRange.all(bucket)).groups();
  }

  /**
   * Deletes a range of keys in the same way as {@link #deletePrefix}.
   *
   * @param range the keys, which must have a prefix, a start or an end
   * @return the number of keys that were deleted and skipped
   */
  public DeletePrefixResult deleteRange(KeyRange range) {
    if (!range.isBounded()) {
      throw new IllegalArgumentException(
          "the range has no start or end: to delete every key, call deleteAll on a typed bucket");
    }
    return RangeDeletion.run(async().engine(), range, false);
  }

  /**
   * Returns who changed a key, when, and to what. The bucket must keep a {@linkplain
   * BucketSettings#withHistory history}.
   *
   * @param key the key
   * @param limit the maximum number of entries, or 0 for all
   * @return the newest entries
   */
  public History<Value> history(Key key, int limit) {
    return Blocking.call(() -> async().history(key, limit));
  }

  /**
   * Returns the entries that made up a key's state at an earlier point.
   *
   * @param key the key
   * @param point the point
   * @return no entries if the key didn't exist yet, and several if it had siblings
   */
  public History<Value> historyAt(Key key, Point point) {
    return Blocking.call(() -> async().historyAt(key, point));
  }

  /**
   * Restores an earlier state of a key. The revert is a new write, and never replaces a change that
   * it hasn't read.
   *
   * @param key the key
   * @param options the point to restore, or {@link RevertOptions#DEFAULT} to undo the latest write
   * @return RESTORED, DELETED or UNCHANGED
   */
  public RevertOutcome revert(Key key, RevertOptions options) {
    return Blocking.call(() -> async().revert(key, options));
  }

  /**
   * Restores the state that the keys with a prefix had at a time. The revert is not atomic, and
   * skips the keys that are written during the call. If its outcome is unknown, run it again with
   * the {@linkplain RevertOptions#withWrittenBefore time} that the error names.
   *
   * @param bucket the bucket, or {@code bucket/group}
   * @param prefix the prefix, which must not be empty
   * @param options the time to restore, and any other options
   * @return what happened to the keys
   */
  public RevertPrefixResult revertPrefix(String bucket, String prefix, RevertOptions options) {
    return new RangeRevert(KeyRange.nonEmptyPrefix(bucket, prefix, "revertAll"), options)
        .run(async().engine());
  }
}
