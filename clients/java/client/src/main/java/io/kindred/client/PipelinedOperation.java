package io.kindred.client;

import io.grpc.Metadata;
import io.grpc.Status;
import io.kindred.v1.Operation;
import io.kindred.v1.OperationResult;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Consumer;
import java.util.function.Function;

/**
 * Tracks one pipelined operation across all of its attempts. This object is also the future that
 * the caller receives.
 *
 * @param <T> the result type
 */
final class PipelinedOperation<T> extends CompletableFuture<T> {

  private final Key key;
  private final Operation.Builder message;
  private final Attempts attempts;
  private final Function<OperationResult, T> decode;
  private final Consumer<PipelinedOperation<?>> onLeave;
  private final int bytes;
  private final AtomicBoolean left = new AtomicBoolean();
  private Endpoint endpoint;

  PipelinedOperation(
      Key key,
      Operation.Builder message,
      Attempts attempts,
      Function<OperationResult, T> decode,
      Consumer<PipelinedOperation<?>> onLeave) {
    this.key = key;
    this.message = message;
    this.bytes = message.build().getSerializedSize();
    this.attempts = attempts;
    this.decode = decode;
    this.onLeave = onLeave;
  }

  /** Returns the message size, excluding the few bytes that vary between attempts. */
  int bytes() {
    return bytes;
  }

  Key key() {
    return key;
  }

  /** Returns the endpoint of the last attempt, or null if there was none. */
  synchronized Endpoint endpoint() {
    return endpoint;
  }

  synchronized void begin(Endpoint target) {
    endpoint = target;
    attempts.begin();
  }

  /** Builds the message for this attempt and sets its timeout to the time remaining. */
  synchronized Operation message(long id) {
    Duration remaining = attempts.remaining();
    if (attempts.maybeApplied()) {
      Requests.markRetry(message);
    }
    return attempts.applicable(
        message
            .setId(id)
            // The server rejects a zero timeout, so send one nanosecond, which expires immediately.
            .setTimeout(Requests.duration(remaining.isZero() ? Duration.ofNanos(1) : remaining))
            .build());
  }

  void succeed(OperationResult result) {
    T value;
    try {
      value = decode.apply(result);
    } catch (RuntimeException e) {
      fail(e);
      return;
    }
    leave();
    complete(value);
  }

  /**
   * Records a failed attempt and returns the retry delay. If the operation can't be retried, fails
   * it and returns empty.
   */
  Optional<Duration> failed(AttemptFailure failure) {
    return failed(failure, failure);
  }

  /**
   * Records that the operation's stream ended and returns the retry delay. Another operation may
   * have caused the error, so this one is retried as if the connection had broken.
   */
  Optional<Duration> streamEnded(AttemptFailure end) {
    return failed(end.ofStream(), end.asUnavailable());
  }

  private Optional<Duration> failed(AttemptFailure failure, AttemptFailure retriedAs) {
    if (isDone()) {
      leave();
      return Optional.empty();
    }
    Optional<Duration> wait;
    synchronized (this) {
      wait = attempts.failed(retriedAs);
    }
    if (wait.isEmpty()) {
      giveUp(failure);
    }
    return wait;
  }

  void giveUp(AttemptFailure failure) {
    KindredException error;
    synchronized (this) {
      error = attempts.finallyFailed(failure);
    }
    // Complete the future outside the lock, because completing it runs the caller's callbacks.
    fail(error);
  }

  /** Returns true if the future is already complete or the deadline has passed. */
  boolean isOver(long nowNanos) {
    return isDone() || attempts.isExpired(nowNanos);
  }

  /** Times out an operation that has received neither a response nor an error. */
  void expire() {
    if (isDone()) {
      // The caller has completed the future, for example with orTimeout.
      leave();
      return;
    }
    KindredException error;
    synchronized (this) {
      error =
          attempts.finallyFailed(
              AttemptFailure.ofCall(
                  Status.DEADLINE_EXCEEDED.withDescription(
                      "timed out waiting for a pipeline response"),
                  new Metadata(),
                  true,
                  endpoint == null ? "" : endpoint.address()));
    }
    fail(error);
  }

  void fail(Throwable error) {
    leave();
    completeExceptionally(error);
  }

  @Override
  public boolean cancel(boolean mayInterruptIfRunning) {
    boolean cancelled = super.cancel(mayInterruptIfRunning);
    if (cancelled) {
      leave();
    }
    return cancelled;
  }

  /**
   * Frees the operation's in-flight slot. This must happen before the caller's callbacks run,
   * because they may submit another operation.
   */
  private void leave() {
    if (left.compareAndSet(false, true)) {
      onLeave.accept(this);
    }
  }
}
