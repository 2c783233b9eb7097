package io.kindred.client;

import java.util.Objects;

/**
 * A range of keys in a bucket or key group.
 *
 * @param bucket a bucket name for its ungrouped keys, or {@code bucket/group} for a key group
 * @param prefix the required key prefix, or empty for any
 * @param start the inclusive lower bound in byte order, or empty for none
 * @param end the exclusive upper bound, or empty for none
 */
public record KeyRange(String bucket, Bytes prefix, Bytes start, Bytes end) {

  public KeyRange {
    Objects.requireNonNull(bucket, "bucket");
    Objects.requireNonNull(prefix, "prefix");
    Objects.requireNonNull(start, "start");
    Objects.requireNonNull(end, "end");
  }

  /**
   * Selects all ungrouped keys of a bucket, or all keys of a group.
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

  io.kindred.v1.KeyRange toMessage() {
    Place place = Place.of(bucket);
    return io.kindred.v1.KeyRange.newBuilder()
        .setBucket(place.bucket())
        // An empty group selects the ungrouped keys.
        .setGroup(place.group())
        .setPrefix(prefix.toByteString())
        .setStart(start.toByteString())
        .setEnd(end.toByteString())
        .build();
  }
}
