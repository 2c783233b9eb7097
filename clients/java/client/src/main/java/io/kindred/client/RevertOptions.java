package io.kindred.client;

import io.kindred.v1.RevertRangeRequest;
import io.kindred.v1.RevertRequest;
import java.time.Instant;
import java.util.Objects;

/** Options for a revert. This class is immutable. */
public final class RevertOptions {

  /** Restores the state that a key had before its latest write. */
  public static final RevertOptions DEFAULT =
      new RevertOptions(null, false, null, RevertRangeRequest.getDefaultInstance());

  private final Point point;
  private final boolean dryRun;
  private final RequestId id;

  /** The options that apply only to a revert of many keys. */
  private final RevertRangeRequest range;

  private RevertOptions(Point point, boolean dryRun, RequestId id, RevertRangeRequest range) {
    this.point = point;
    this.dryRun = dryRun;
    this.id = id;
    this.range = range;
  }

  /**
   * Restores the state at a point.
   *
   * @param point the point, which must be a time for a revert of many keys
   * @return the options
   */
  public static RevertOptions to(Point point) {
    return new RevertOptions(Objects.requireNonNull(point, "point"), false, null, DEFAULT.range);
  }

  /**
   * Reports the outcomes without writing anything.
   *
   * @return a copy of these options with the new setting
   */
  public RevertOptions asDryRun() {
    return new RevertOptions(point, true, id, range);
  }

  /**
   * Sets the request ID of a revert of one key, so that you can repeat it after an unknown outcome.
   *
   * @param requestId the {@link KindredException#requestId()} of the earlier call
   * @return a copy of these options with the new setting
   */
  public RevertOptions named(RequestId requestId) {
    return new RevertOptions(point, dryRun, requestId, range);
  }

  /**
   * Makes a revert of many keys skip those that were written at or after a time. Default: the start
   * of the call.
   *
   * @param time the time that the error of an incomplete revert names
   * @return a copy of these options with the new setting
   */
  public RevertOptions withWrittenBefore(Instant time) {
    return with(range.toBuilder().setWrittenBefore(Requests.timestamp(time)));
  }

  /**
   * Makes a revert of many keys restore only the deleted ones, and change no key that has a value.
   *
   * @return a copy of these options with the new setting
   */
  public RevertOptions withDeletionsOnly() {
    return with(range.toBuilder().setDeletionsOnly(true));
  }

  /**
   * Makes a revert of many keys undo only the writes of one identity.
   *
   * @param author the identity, as a history entry names it
   * @return a copy of these options with the new setting
   */
  public RevertOptions withAuthor(String author) {
    return with(range.toBuilder().setAuthor(author));
  }

  /**
   * Makes a revert of many keys use only the replicas in the client's region.
   *
   * @return a copy of these options with the new setting
   */
  public RevertOptions locally() {
    return with(range.toBuilder().setLocal(true));
  }

  private RevertOptions with(RevertRangeRequest.Builder changed) {
    return new RevertOptions(point, dryRun, id, changed.build());
  }

  /** Returns the write options of a revert of one key. */
  WriteOptions write(WriteOptions defaults) {
    return id == null ? defaults.identified() : WriteOptions.builder().requestId(id).build();
  }

  RevertRequest.Builder forKey() {
    if (!range.equals(DEFAULT.range)) {
      throw new IllegalArgumentException(
          "withWrittenBefore, withDeletionsOnly, withAuthor and locally apply only to a revert of many keys");
    }
    RevertRequest.Builder request = RevertRequest.newBuilder().setDryRun(dryRun);
    return point == null ? request : request.setTo(point.toMessage());
  }

  RevertRangeRequest.Builder forRange() {
    if (point == null || !point.toMessage().hasTime() || id != null) {
      throw new IllegalArgumentException(
          "a revert of many keys needs a time and no request ID: pass RevertOptions.to(Point.time(...))");
    }
    return range.toBuilder().setDryRun(dryRun).setTo(point.toMessage().getTime());
  }
}
