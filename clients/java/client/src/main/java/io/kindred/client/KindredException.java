package io.kindred.client;

import io.grpc.Status;
import java.util.Optional;

/**
 * Thrown when an operation fails. It reports the gRPC status code ({@link #code()}), the specific
 * cause ({@link #reason()}) and the write outcome ({@link #outcome()}). The outcome is unknown
 * whenever the client can't be certain.
 *
 * <p>The client has already retried transient failures, so the exception describes the last
 * attempt.
 *
 * <p>The exception is serializable. Its causes keep their messages and stack traces, but not their
 * classes.
 */
public class KindredException extends RuntimeException {

  private static final long serialVersionUID = 1L;

  private final Status.Code code;
  private final WriteOutcome outcome;
  private final int attempts;
  private final String endpoint;
  private final transient Optional<ErrorDetail> detail;
  private final transient Optional<RequestId> requestId;

  KindredException(
      String message,
      Status.Code code,
      WriteOutcome outcome,
      Optional<ErrorDetail> detail,
      Optional<RequestId> requestId,
      int attempts,
      String endpoint,
      Throwable cause) {
    super(message, cause);
    this.code = code;
    this.outcome = outcome;
    this.detail = detail;
    this.requestId = requestId;
    this.attempts = attempts;
    this.endpoint = endpoint;
  }

  /** Creates an exception for a failure that the client detected itself. */
  KindredException(String message, Status.Code code, WriteOutcome outcome) {
    this(message, code, outcome, Optional.empty(), Optional.empty(), 1, "", null);
  }

  /** Subclasses inherit this method, so it must not be private. */
  Object writeReplace() {
    return SerializedException.of(this);
  }

  /**
   * Returns the general category of the failure.
   *
   * @return the gRPC code
   */
  public Status.Code code() {
    return code;
  }

  /**
   * Returns the write outcome across all attempts. If any attempt may have been applied, the
   * outcome is unknown even if a later attempt was rejected.
   *
   * @return the outcome, or {@link WriteOutcome#NONE} for reads
   */
  public WriteOutcome outcome() {
    return outcome;
  }

  /**
   * Returns whether the operation's write was applied, and a later step failed, such as decoding
   * the previous value. The {@link #outcome()} is then NONE.
   *
   * @return true if the write is known to have been applied
   */
  public boolean applied() {
    return false;
  }

  /**
   * Returns why the last attempt failed.
   *
   * @return the reason, or {@link ErrorReason#UNSPECIFIED} if the server gave none
   */
  public ErrorReason reason() {
    return detail().map(ErrorDetail::reason).orElse(ErrorReason.UNSPECIFIED);
  }

  /**
   * Returns the server's error detail for the last attempt.
   *
   * @return the detail, or empty for a connection or client-side failure
   */
  public Optional<ErrorDetail> detail() {
    return detail;
  }

  /**
   * Returns the failed write's request ID, even if the client generated it. Use it to retry the
   * write or to {@linkplain KindredClient#writeOutcome check its outcome}.
   *
   * @return the request ID, or empty for reads
   */
  public Optional<RequestId> requestId() {
    return requestId;
  }

  /**
   * Returns whether the operation can be retried without being applied twice. A retried write must
   * use the same {@link #requestId()}.
   *
   * @return the value that the server reported, if any. Otherwise, false only for a write that has
   *     an unknown outcome and no request ID.
   */
  public boolean safeToRetry() {
    return detail()
        .map(ErrorDetail::safeToRetry)
        .orElse(outcome != WriteOutcome.UNKNOWN || requestId().isPresent());
  }

  /**
   * Returns the number of attempts.
   *
   * @return the count, or 0 if the operation never started
   */
  public int attempts() {
    return attempts;
  }

  /**
   * Returns the endpoint of the last attempt.
   *
   * @return {@code host:port}, or empty if there was no attempt
   */
  public String endpoint() {
    return endpoint;
  }
}
