package io.kindred.client;

import io.grpc.Status;
import java.time.Duration;
import java.util.EnumSet;
import java.util.Optional;
import java.util.Set;
import java.util.function.DoubleSupplier;

/**
 * Decides which failures to retry and how long to wait. It uses exponential backoff with full
 * jitter, and waits at least as long as the server requests.
 *
 * @param attemptsMax the maximum number of attempts, including the first
 * @param random supplies random numbers from 0 to 1
 */
record RetryPolicy(int attemptsMax, DoubleSupplier random) {

  private static final Duration BACKOFF_FIRST = Duration.ofMillis(25);
  static final Duration BACKOFF_MAX = Duration.ofSeconds(1);

  private static final Set<ErrorReason> TRANSIENT =
      EnumSet.of(
          ErrorReason.NOT_ENOUGH_REPLICAS,
          ErrorReason.QUORUM_TIMEOUT,
          ErrorReason.REPLICA_FAILURE,
          ErrorReason.CONTEXT_NOT_REACHED,
          ErrorReason.NODE_OVERLOADED,
          ErrorReason.DISK_FULL,
          ErrorReason.NODE_DRAINING,
          ErrorReason.STORAGE_FAILED,
          ErrorReason.RETRY_UNSAFE,
          ErrorReason.CONTENTION);

  /**
   * Decides whether and when to retry.
   *
   * @param failure the last attempt's failure
   * @param retryable true for a read, or for a write with a request ID
   * @param attemptsMade the number of attempts so far
   * @param remaining how much time the operation has left
   * @return the delay before the next attempt, or empty to give up
   */
  Optional<Duration> nextAttempt(
      AttemptFailure failure, boolean retryable, int attemptsMade, Duration remaining) {
    if (attemptsMade >= attemptsMax || !isTransient(failure, retryable)) {
      return Optional.empty();
    }
    Duration wait = backoff(attemptsMade);
    Duration requested = failure.detail().flatMap(ErrorDetail::retryAfter).orElse(Duration.ZERO);
    wait = wait.compareTo(requested) < 0 ? requested : wait;
    return wait.compareTo(remaining) < 0 ? Optional.of(wait) : Optional.empty();
  }

  /**
   * Returns a policy that makes up for an attempt that a quota rejected, unless retries are off.
   */
  RetryPolicy withFreeAttempt() {
    return attemptsMax == 1 || attemptsMax == Integer.MAX_VALUE
        ? this
        : new RetryPolicy(attemptsMax + 1, random);
  }

  private static boolean isTransient(AttemptFailure failure, boolean retryable) {
    if (failure.detail().isPresent()) {
      ErrorDetail detail = failure.detail().get();
      if (detail.reason() == ErrorReason.UNSPECIFIED) {
        // The reason is missing or unknown to this client, so fall back on the status code.
        return detail.safeToRetry() && failure.code() == Status.Code.UNAVAILABLE;
      }
      return detail.safeToRetry() && TRANSIENT.contains(detail.reason());
    }
    if (!retryable && failure.sent()) {
      return false;
    }
    Status.Code code = failure.code();
    return switch (code) {
      // This status came from the client's gRPC library or a proxy. Operations that the caller
      // canceled never get here.
      case UNAVAILABLE, CANCELLED -> true;
      case INTERNAL, UNKNOWN -> failure.broken();
      default -> false;
    };
  }

  private Duration backoff(int attemptsMade) {
    return raceBackoff(attemptsMade, BACKOFF_FIRST);
  }

  /**
   * Returns how long to back off after losing a race to another writer. Two writers race when their
   * read-modify-write cycles overlap. The delay is therefore random, with an upper bound that
   * starts at the duration of one cycle and doubles with each further lost race.
   *
   * @param races the number of lost races
   * @param cycle how long the last read and write took
   * @return a random delay of at most one second
   */
  Duration raceBackoff(int races, Duration cycle) {
    // Cap the exponent to avoid overflow. The backoff reaches BACKOFF_MAX well before this cap
    // applies.
    Duration most = cycle.multipliedBy(1L << Math.min(races - 1, 10));
    most = most.compareTo(BACKOFF_MAX) < 0 ? most : BACKOFF_MAX;
    return Duration.ofNanos((long) (random.getAsDouble() * most.toNanos()));
  }
}
