package io.kindred.client;

import io.grpc.Status;
import java.io.Serializable;
import java.time.Duration;
import java.time.Instant;
import java.util.Arrays;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/**
 * The serialized form of a {@link KindredException}. The exception can't be written directly,
 * because neither {@link Optional} nor gRPC's exceptions are serializable. Null stands for empty.
 */
record SerializedException(
    String message,
    Status.Code code,
    WriteOutcome outcome,
    Detail detail,
    RequestId requestId,
    int attempts,
    String endpoint,
    Conflict conflict,
    boolean undecodable,
    boolean applied,
    Map<String, KindredException> failed,
    StackTraceElement[] stackTrace,
    Throwable cause,
    List<Throwable> suppressed)
    implements Serializable {

  /** The maximum number of causes to copy, in case the cause chain contains a cycle. */
  private static final int CAUSES_MAX = 20;

  static SerializedException of(KindredException error) {
    return new SerializedException(
        error.getMessage(),
        error.code(),
        error.outcome(),
        error.detail().map(Detail::of).orElse(null),
        error.requestId().orElse(null),
        error.attempts(),
        error.endpoint(),
        error instanceof ConflictException conflict ? Conflict.of(conflict) : null,
        error instanceof DecodeException,
        error instanceof AppliedException,
        error instanceof BulkWriteException bulk ? bulk.failed() : null,
        error.getStackTrace(),
        copy(error.getCause(), CAUSES_MAX),
        Arrays.stream(error.getSuppressed()).map(other -> copy(other, CAUSES_MAX)).toList());
  }

  /** Copies an exception's class name, message and stack trace, which are always serializable. */
  private static Throwable copy(Throwable original, int depth) {
    if (original == null || depth == 0) {
      return null;
    }
    Throwable copy = new Exception(original.toString(), copy(original.getCause(), depth - 1));
    copy.setStackTrace(original.getStackTrace());
    return copy;
  }

  private Object readResolve() {
    KindredException error = restore();
    error.setStackTrace(stackTrace);
    suppressed.forEach(error::addSuppressed);
    return error;
  }

  private KindredException restore() {
    Optional<ErrorDetail> restored = Optional.ofNullable(detail).map(Detail::restore);
    if (undecodable) {
      return new DecodeException(message, cause);
    }
    if (applied) {
      return new AppliedException(message, code, cause);
    }
    if (failed != null) {
      return new BulkWriteException(message, outcome, failed);
    }
    if (conflict == null) {
      Optional<RequestId> id = Optional.ofNullable(requestId);
      return new KindredException(message, code, outcome, restored, id, attempts, endpoint, cause);
    }
    return new ConflictException(
        message,
        conflict.applied(),
        outcome,
        conflict.siblings().stream().map(Sibling::restore).toList(),
        conflict.context(),
        restored,
        attempts,
        endpoint,
        cause);
  }

  private record Conflict(boolean applied, List<Sibling> siblings, CausalContext context)
      implements Serializable {

    static Conflict of(ConflictException error) {
      return new Conflict(
          error.applied(), error.versions().stream().map(Sibling::of).toList(), error.context());
    }
  }

  private record Sibling(
      Value value, Dot dot, VectorClock clock, Instant writtenAt, Instant expireTime)
      implements Serializable {

    static Sibling of(Version version) {
      return new Sibling(
          version.value().orElse(null),
          version.dot(),
          version.clock(),
          version.writtenAt(),
          version.expireTime().orElse(null));
    }

    Version restore() {
      return new Version(
          Optional.ofNullable(value), dot, clock, writtenAt, Optional.ofNullable(expireTime));
    }
  }

  private record Detail(
      ErrorReason reason,
      WriteOutcome writeOutcome,
      boolean safeToRetry,
      Duration retryAfter,
      int required,
      int alive,
      int answered,
      List<ReplicaFailure> failures,
      long topologyEpoch,
      CausalContext context,
      String field)
      implements Serializable {

    static Detail of(ErrorDetail detail) {
      return new Detail(
          detail.reason(),
          detail.writeOutcome(),
          detail.safeToRetry(),
          detail.retryAfter().orElse(null),
          detail.required(),
          detail.alive(),
          detail.answered(),
          detail.failures(),
          detail.topologyEpoch(),
          detail.context().orElse(null),
          detail.field());
    }

    ErrorDetail restore() {
      return new ErrorDetail(
          reason,
          writeOutcome,
          safeToRetry,
          Optional.ofNullable(retryAfter),
          required,
          alive,
          answered,
          failures,
          topologyEpoch,
          Optional.ofNullable(context),
          field);
    }
  }
}
