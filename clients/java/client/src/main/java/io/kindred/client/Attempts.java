package io.kindred.client;

import io.grpc.Status;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Predicate;

/**
 * Tracks one logical operation across its attempts. Once any attempt has an unknown outcome, the
 * operation's outcome stays unknown even if later attempts fail.
 *
 * <p>Not thread-safe, because attempts run sequentially.
 */
final class Attempts {

  private RetryPolicy policy;
  private final boolean write;
  private final boolean retryable;
  private final Optional<RequestId> requestId;
  private long deadlineNanos;
  private Duration extension = Duration.ZERO;
  private int made;
  private CompletableFuture<Void> survey;
  private boolean maybeApplied;

  /** Whether the caller supplied the request ID, so an earlier call may have applied the write. */
  private boolean resent;

  /** Recognizes a rejection of the client's default levels, if the operation uses them. */
  private Predicate<AttemptFailure> rejectsDefaults = failure -> false;

  private boolean omitsLevels;

  /**
   * The latest configuration error from any attempt. It is reported in preference to a later
   * connection failure, because it is more useful to the caller.
   */
  private Optional<String> misconfiguration = Optional.empty();

  private Attempts(
      RetryPolicy policy,
      boolean write,
      boolean retryable,
      Optional<RequestId> requestId,
      long deadlineNanos) {
    this.policy = policy;
    this.write = write;
    this.retryable = retryable;
    this.requestId = requestId;
    this.deadlineNanos = deadlineNanos;
  }

  static Attempts ofRead(RetryPolicy policy, Duration timeout) {
    return new Attempts(policy, false, true, Optional.empty(), deadline(timeout));
  }

  static Attempts ofWrite(RetryPolicy policy, Duration timeout, RequestId requestId) {
    return new Attempts(policy, true, true, Optional.of(requestId), deadline(timeout));
  }

  /** Returns the state of a write without a request ID, which is never sent twice. */
  static Attempts ofSingleWrite(RetryPolicy policy, Duration timeout) {
    return new Attempts(policy, true, false, Optional.empty(), deadline(timeout));
  }

  /** Records whether the caller supplied the request ID, and returns this object. */
  Attempts resent(boolean isResent) {
    resent = isResent;
    return this;
  }

  boolean isResent() {
    return resent;
  }

  /** Records that the operation uses the client's default levels, and returns this object. */
  Attempts inheriting(DefaultLevels levels, String bucket) {
    omitsLevels = levels.isLinearizable(bucket);
    rejectsDefaults = failure -> levels.learn(bucket, failure);
    return this;
  }

  /** Returns true if the client's default levels don't apply to the operation's bucket. */
  boolean omitsLevels() {
    return omitsLevels;
  }

  /** Returns the request for the next attempt, without any levels that don't apply. */
  <Q> Q applicable(Q request) {
    return omitsLevels ? DefaultLevels.removeFrom(request) : request;
  }

  private static long deadline(Duration timeout) {
    return System.nanoTime() + timeout.toNanos();
  }

  Duration remaining() {
    return Duration.ofNanos(Math.max(0, deadlineNanos - System.nanoTime()));
  }

  /** Moves the deadline after a wait in a {@link CallWindow}. */
  void extend(Duration by) {
    deadlineNanos += by.toNanos();
    extension = extension.plus(by);
  }

  Duration extension() {
    return extension;
  }

  /** Sets the survey that the next attempt waits for, and returns the previous one or null. */
  CompletableFuture<Void> swapSurvey(CompletableFuture<Void> next) {
    CompletableFuture<Void> previous = survey;
    survey = next;
    return previous;
  }

  boolean isWrite() {
    return write;
  }

  /** Returns true if another attempt may follow the current one. */
  boolean hasMore() {
    return made < policy.attemptsMax();
  }

  void begin() {
    made++;
  }

  /** Returns true if a failed attempt may have been applied. */
  boolean maybeApplied() {
    return maybeApplied;
  }

  /** Records a failed attempt and returns the delay before the retry, or empty to give up. */
  Optional<Duration> failed(AttemptFailure failure) {
    note(failure);
    if (rejectsDefaults.test(failure) && !remaining().isZero()) {
      // The caller didn't cause this rejection, so it doesn't count as an attempt.
      made--;
      omitsLevels = true;
      return Optional.of(Duration.ZERO);
    }
    if (failure.overQuota()) {
      throttled();
    }
    return policy.nextAttempt(failure, retryable, made, remaining());
  }

  /** Records that a quota rejected the attempt, which then doesn't count toward the limit. */
  void throttled() {
    policy = policy.withFreeAttempt();
  }

  /** Makes the timeout start over after the retry delay. */
  void restartTimeout(AttemptFailure failure, Duration timeout) {
    Duration requested = failure.detail().flatMap(ErrorDetail::retryAfter).orElse(Duration.ZERO);
    deadlineNanos = deadline(timeout.plus(requested).plus(RetryPolicy.BACKOFF_MAX));
  }

  /** Records the failure of the final attempt. */
  KindredException finallyFailed(AttemptFailure failure) {
    note(failure);
    return exception(failure);
  }

  /** Records whether a failed attempt may have been applied, without deciding whether to retry. */
  void note(AttemptFailure failure) {
    maybeApplied |= write && failure.writeOutcome() == WriteOutcome.UNKNOWN;
    failure
        .noConnection()
        .filter(NoConnection::misconfiguration)
        .ifPresent(why -> misconfiguration = Optional.of(why.message(failure.endpoint())));
  }

  KindredException exception(AttemptFailure failure) {
    return new KindredException(
        describe(failure),
        failure.code(),
        outcome(failure.isFinal()),
        failure.detail(),
        requestId,
        made,
        failure.endpoint(),
        failure.cause());
  }

  /** Returns the exception for an operation that the caller canceled. */
  KindredException cancelled(boolean maybeSent, String endpoint) {
    maybeApplied |= write && maybeSent;
    return new KindredException(
        "canceled by the caller",
        Status.Code.CANCELLED,
        outcome(false),
        Optional.empty(),
        requestId,
        made,
        endpoint,
        null);
  }

  private WriteOutcome outcome(boolean isFinal) {
    if (!write) {
      return WriteOutcome.NONE;
    }
    return maybeApplied || (resent && !isFinal) ? WriteOutcome.UNKNOWN : WriteOutcome.NOT_APPLIED;
  }

  private String describe(AttemptFailure failure) {
    String message =
        failure
            .noConnection()
            .map(why -> misconfiguration.orElseGet(() -> why.message(failure.endpoint())))
            .orElse(failure.message());
    StringBuilder text = new StringBuilder(message).append(" [").append(failure.code());
    failure.detail().ifPresent(detail -> text.append(", ").append(detail.reason()));
    if (write) {
      text.append(", outcome ").append(outcome(failure.isFinal()));
    }
    text.append("; ").append(failure.endpoint());
    if (made > 1) {
      text.append(", attempt ").append(made);
    }
    return text.append(']').toString();
  }
}
