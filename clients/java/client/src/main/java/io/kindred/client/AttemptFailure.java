package io.kindred.client;

import com.google.protobuf.Any;
import com.google.protobuf.InvalidProtocolBufferException;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.protobuf.StatusProto;
import io.kindred.v1.ItemStatus;
import java.io.IOException;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.RejectedExecutionException;

/**
 * The failure of one attempt, which is an RPC or an item of a batch or pipeline.
 *
 * @param code the gRPC code
 * @param message a human-readable description
 * @param detail the server's error detail; empty for a connection or gRPC failure
 * @param sent whether the request may have left this process
 * @param broken whether the connection broke during the attempt
 * @param endpoint the address that the attempt was sent to
 * @param cause the gRPC exception, or null for an item
 * @param overQuota whether a rate quota rejected the attempt
 */
record AttemptFailure(
    Status.Code code,
    String message,
    Optional<ErrorDetail> detail,
    boolean sent,
    boolean broken,
    String endpoint,
    Throwable cause,
    boolean overQuota) {

  static AttemptFailure ofCall(Status status, Metadata trailers, boolean sent, String endpoint) {
    Optional<io.kindred.v1.ErrorDetail> detail = detail(status, trailers);
    return new AttemptFailure(
        status.getCode(),
        describe(status),
        detail.map(Responses::detail),
        sent,
        isConnectionBroken(status),
        endpoint,
        status.asRuntimeException(trailers),
        detail.filter(AttemptFailure::isOverQuota).isPresent());
  }

  /** Creates the failure for a response that could not be decoded. */
  static AttemptFailure ofDecodeError(RuntimeException thrown, String endpoint) {
    return thrown instanceof StatusRuntimeException statusError
        ? ofCall(statusError.getStatus(), statusError.getTrailers(), true, endpoint)
        : ofCall(
            Status.INTERNAL.withDescription(thrown.getMessage()).withCause(thrown),
            new Metadata(),
            true,
            endpoint);
  }

  static AttemptFailure ofItem(ItemStatus status, String endpoint) {
    return new AttemptFailure(
        Status.fromCodeValue(status.getCode()).getCode(),
        status.getMessage(),
        status.hasDetail() ? Optional.of(Responses.detail(status.getDetail())) : Optional.empty(),
        true,
        false,
        endpoint,
        null,
        isOverQuota(status.getDetail()));
  }

  private static boolean isOverQuota(io.kindred.v1.ErrorDetail detail) {
    return detail.getRemedy().equals("wait-for-quota");
  }

  /** Creates the failure for a request that is too large for the client to send. */
  static AttemptFailure ofTooLarge(String message) {
    ErrorDetail detail =
        new ErrorDetail(
            ErrorReason.TOO_LARGE,
            WriteOutcome.NOT_APPLIED,
            true,
            Optional.empty(),
            0,
            0,
            0,
            List.of(),
            0,
            Optional.empty(),
            "");
    return new AttemptFailure(
        Status.Code.INVALID_ARGUMENT, message, Optional.of(detail), false, false, "", null, false);
  }

  /** Returns a copy of this failure that looks like a broken connection (UNAVAILABLE). */
  AttemptFailure asUnavailable() {
    return new AttemptFailure(
        Status.Code.UNAVAILABLE, message, Optional.empty(), sent, true, endpoint, cause, overQuota);
  }

  /**
   * Creates the failure for an attempt that threw an exception, usually because the client is
   * closed.
   */
  static AttemptFailure ofThrown(RuntimeException thrown, boolean sent, String endpoint) {
    Status status =
        thrown instanceof RejectedExecutionException
            ? Status.UNAVAILABLE.withDescription("the client is closed").withCause(thrown)
            : Status.fromThrowable(thrown);
    if (status.getDescription() == null) {
      status = status.withDescription(thrown.toString());
    }
    return ofCall(status, new Metadata(), sent, endpoint);
  }

  /**
   * Returns why the endpoint was unreachable, or empty if it was reached or the cause is unknown.
   */
  Optional<NoConnection> noConnection() {
    return detail.isEmpty() && cause instanceof StatusRuntimeException failed
        ? NoConnection.of(failed.getStatus())
        : Optional.empty();
  }

  /** Returns the write outcome of this attempt alone. */
  WriteOutcome writeOutcome() {
    if (detail.isPresent()) {
      // If the detail has no write outcome, the outcome is unknown.
      return detail.get().writeOutcome() == WriteOutcome.NOT_APPLIED
          ? WriteOutcome.NOT_APPLIED
          : WriteOutcome.UNKNOWN;
    }
    return sent ? WriteOutcome.UNKNOWN : WriteOutcome.NOT_APPLIED;
  }

  /**
   * Returns true if this rejection also covers earlier calls with the same request ID. If a node
   * can't rule out an earlier call, it reports these rejections with an unknown outcome.
   */
  boolean isFinal() {
    return switch (code) {
      case INVALID_ARGUMENT -> true;
      case NOT_FOUND, UNIMPLEMENTED, FAILED_PRECONDITION -> detail.isPresent();
      // Without a field, TOO_LARGE means that the bucket has reached its storage quota.
      default ->
          detail
              .filter(one -> one.reason() == ErrorReason.TOO_LARGE && !one.field().isEmpty())
              .isPresent();
    };
  }

  private static String describe(Status status) {
    String text = Optional.ofNullable(status.getDescription()).orElse(status.getCode().name());
    return text.startsWith("HTTP status code 413")
        ? "a proxy rejected the request as too large (HTTP status code 413): nginx counts a whole"
            + " pipeline against client_max_body_size, so set that to 0"
        : text;
  }

  static Optional<io.kindred.v1.ErrorDetail> detail(Status status, Metadata trailers) {
    com.google.rpc.Status packed =
        StatusProto.fromStatusAndTrailers(status, trailers == null ? new Metadata() : trailers);
    for (Any any : packed.getDetailsList()) {
      if (any.is(io.kindred.v1.ErrorDetail.class)) {
        try {
          return Optional.of(any.unpack(io.kindred.v1.ErrorDetail.class));
        } catch (InvalidProtocolBufferException malformed) {
          // Treat a malformed detail as missing. The outcome is unknown either way.
          return Optional.empty();
        }
      }
    }
    return Optional.empty();
  }

  /**
   * Detects a broken connection from the status description, because gRPC has no status code for
   * this case.
   */
  private static boolean isConnectionBroken(Status status) {
    String description = Optional.ofNullable(status.getDescription()).orElse("");
    return status.getCause() instanceof IOException
        || description.contains("RST_STREAM")
        || description.contains("GOAWAY")
        || description.contains("Connection")
        || description.contains("EOS");
  }
}
