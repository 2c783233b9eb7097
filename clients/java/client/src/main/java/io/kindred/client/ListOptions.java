package io.kindred.client;

import java.util.Objects;
import java.util.function.UnaryOperator;

/** The keys that a {@link TypedBucket} lists. This class is immutable. */
public final class ListOptions {

  /** Lists all keys in ascending order. */
  public static final ListOptions ALL = prefix("");

  private final String prefix;
  private final String start;
  private final String end;
  private final UnaryOperator<Scan<Key>> changes;

  private ListOptions(String prefix, String start, String end, UnaryOperator<Scan<Key>> changes) {
    this.prefix = Objects.requireNonNull(prefix, "prefix");
    this.start = Objects.requireNonNull(start, "start");
    this.end = Objects.requireNonNull(end, "end");
    this.changes = changes;
  }

  /**
   * Lists the keys that start with a prefix.
   *
   * @param prefix the prefix, or empty for all keys
   * @return the options
   */
  public static ListOptions prefix(String prefix) {
    return new ListOptions(prefix, "", "", UnaryOperator.identity());
  }

  /**
   * Sets the inclusive lower bound.
   *
   * @param key the bound in byte order, or empty for none
   * @return a copy of these options with the new setting
   */
  public ListOptions withStart(String key) {
    return new ListOptions(prefix, key, end, changes);
  }

  /**
   * Sets the exclusive upper bound.
   *
   * @param key the bound in byte order, or empty for none
   * @return a copy of these options with the new setting
   */
  public ListOptions withEnd(String key) {
    return new ListOptions(prefix, start, key, changes);
  }

  /**
   * Stops after a number of keys.
   *
   * @param keys the limit, at least 1
   * @return a copy of these options with the new setting
   */
  public ListOptions withLimit(long keys) {
    return new ListOptions(prefix, start, end, scan -> applyTo(scan).withLimit(keys));
  }

  /**
   * Lists the keys in descending order.
   *
   * @return a copy of these options with the new setting
   */
  public ListOptions reversed() {
    return new ListOptions(prefix, start, end, scan -> applyTo(scan).reversed());
  }

  /**
   * Resumes an earlier listing of the same keys.
   *
   * @param resumeToken its {@link TypedIteration#resumeToken()}
   * @return a copy of these options with the new setting
   */
  public ListOptions from(String resumeToken) {
    return new ListOptions(prefix, start, end, scan -> applyTo(scan).from(resumeToken));
  }

  KeyRange range(String bucket, boolean isUngrouped) {
    KeyRange range = new KeyRange(bucket, Bytes.utf8(prefix), Bytes.utf8(start), Bytes.utf8(end));
    return isUngrouped && range.isWholeBucket() ? KeyRange.ungrouped(bucket) : range;
  }

  Scan<Key> applyTo(Scan<Key> scan) {
    return changes.apply(scan);
  }
}
