package io.kindred.client;

import io.kindred.v1.RevertRangeRequest;
import io.kindred.v1.RevertRequest;
import java.time.Instant;
import java.util.Objects;

/** Options for a revert. This class is immutable. */
public final class RevertOptions {

  /** Restores the state that a key had before its latest write. */
  public static final RevertOptions DEFAULT = new RevertOptions(null, false, null, null);

  private final Point point;
  private final boolean dryRun;
  private final RequestId id;
  private final Instant writtenBefore;

  private RevertOptions(Point point, boolean dryRun, RequestId id, Instant writtenBefore) {
    this.point = point;
    this.dryRun = dryRun;
    this.id = id;
    this.writtenBefore = writtenBefore;
  }

  /**
   * Restores the state at a point.
   *
   * @param point the point, which must be a time for a revert of many keys
   * @return the options
   */
  public static RevertOptions to(Point point) {
    return new RevertOptions(Objects.requireNonNull(point, "point"), false, null, null);
  }

  /**
   * Reports the outcomes without writing anything.
   *
   * @return a copy of these options with the new setting
   */
  public RevertOptions asDryRun() {
    return new RevertOptions(point, true, id, writtenBefore);
  }

  /**
   * Sets the request ID of a revert of one key, so that you can repeat it after an unknown outcome.
   *
   * @param requestId the {@link KindredException#requestId()} of the earlier call
   * @return a copy of these options with the new setting
   */
  public RevertOptions named(RequestId requestId) {
    return new RevertOptions(point, dryRun, requestId, writtenBefore);
  }

  /**
   * Makes a revert of many keys skip those that were written at or after a time. Default: the start
   * of the call.
   *
   * @param time the time that the error of an incomplete revert names
   * @return a copy of these options with the new setting
   */
  public RevertOptions withWrittenBefore(Instant time) {
    return new RevertOptions(point, dryRun, id, time);
  }

  /** Returns the write options of a revert of one key. */
  WriteOptions write(WriteOptions defaults) {
    return id == null ? defaults.identified() : WriteOptions.builder().requestId(id).build();
  }

  RevertRequest.Builder forKey() {
    if (writtenBefore != null) {
      throw new IllegalArgumentException("writtenBefore applies only to a revert of many keys");
    }
    RevertRequest.Builder request = RevertRequest.newBuilder().setDryRun(dryRun);
    return point == null ? request : request.setTo(point.toMessage());
  }

  RevertRangeRequest.Builder forRange() {
    if (point == null || !point.toMessage().hasTime() || id != null) {
      throw new IllegalArgumentException(
          "a revert of many keys needs a time and no request ID: pass RevertOptions.to(Point.time(...))");
    }
    RevertRangeRequest.Builder request =
        RevertRangeRequest.newBuilder().setDryRun(dryRun).setTo(point.toMessage().getTime());
    return writtenBefore == null
        ? request
        : request.setWrittenBefore(Requests.timestamp(writtenBefore));
  }
}
