package io.kindred.client;

import java.util.Objects;

/**
 * A range of keys in a bucket or key group.
 *
 * @param bucket a bucket, or {@code bucket/group} for a key group; with a prefix or a bound, a
 *     bucket's range has only ungrouped keys
 * @param prefix the required key prefix, or empty for any
 * @param start the inclusive lower bound in byte order, or empty for none
 * @param end the exclusive upper bound, or empty for none
 */
public record KeyRange(String bucket, Bytes prefix, Bytes start, Bytes end) {

  /** The smallest key. As a lower bound, it excludes only the keys in groups. */
  private static final Bytes FIRST_KEY = Bytes.copyOf(new byte[1]);

  public KeyRange {
    Objects.requireNonNull(bucket, "bucket");
    Objects.requireNonNull(prefix, "prefix");
    Objects.requireNonNull(start, "start");
    Objects.requireNonNull(end, "end");
  }

  /**
   * Selects all keys of a group, or of a bucket and its groups.
   *
   * @param bucket the bucket, or {@code bucket/group}
   * @return an unbounded range
   */
  public static KeyRange all(String bucket) {
    return new KeyRange(bucket, Bytes.EMPTY, Bytes.EMPTY, Bytes.EMPTY);
  }

  /**
   * Selects the keys that start with a prefix.
   *
   * @param bucket the bucket, or {@code bucket/group}
   * @param prefix the prefix, which is encoded as UTF-8
   * @return the range
   */
  public static KeyRange prefix(String bucket, String prefix) {
    return new KeyRange(bucket, Bytes.utf8(prefix), Bytes.EMPTY, Bytes.EMPTY);
  }

  /**
   * Selects the keys of a bucket that are in no group.
   *
   * @param bucket the bucket
   * @return the range
   */
  public static KeyRange ungrouped(String bucket) {
    return new KeyRange(bucket, Bytes.EMPTY, FIRST_KEY, Bytes.EMPTY);
  }

  /** Rejects an empty prefix, and recommends the method that covers every key. */
  static KeyRange nonEmptyPrefix(String bucket, String prefix, String instead) {
    if (prefix.isEmpty()) {
      throw new IllegalArgumentException(
          "the prefix must not be empty: to cover every key, call "
              + instead
              + " on a typed bucket");
    }
    return prefix(bucket, prefix);
  }

  boolean isBounded() {
    return prefix.size() > 0 || end.size() > 0 || start.size() > 0 && !start.equals(FIRST_KEY);
  }

  boolean isWholeBucket() {
    return !isBounded() && !Place.of(bucket).hasGroup();
  }

  io.kindred.v1.KeyRange toMessage() {
    Place place = Place.of(bucket);
    io.kindred.v1.KeyRange.Builder message =
        io.kindred.v1.KeyRange.newBuilder()
            .setBucket(place.bucket())
            .setPrefix(prefix.toByteString())
            .setEnd(end.toByteString());
    if (isBounded()) {
      message.setStart(start.toByteString());
    }
    // An empty group selects the ungrouped keys.
    return (isWholeBucket() && start.size() == 0 ? message : message.setGroup(place.group()))
        .build();
  }
}
