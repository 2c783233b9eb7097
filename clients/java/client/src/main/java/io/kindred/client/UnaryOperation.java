package io.kindred.client;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.function.UnaryOperator;

/**
 * Runs a unary RPC across all of its attempts. Each attempt goes to the next endpoint with the
 * remaining timeout.
 *
 * @param <Q> the request type
 * @param <R> the response type
 * @param <T> the result type
 */
final class UnaryOperation<Q, R, T> {

  private final Engine engine;
  private final MethodDescriptor<Q, R> method;
  private final Q request;
  private final UnaryOperator<Q> asRetry;
  private final Optional<Key> key;
  private final Attempts attempts;
  private final Function<R, T> decode;
  private final Context context = Context.current();
  private final CompletableFuture<T> result = new CompletableFuture<>();
  private Endpoint endpoint;
  private boolean pinned;
  private volatile ClientCall<Q, R> call;

  /**
   * Creates the operation without starting it.
   *
   * @param asRetry builds the request for a retry after an attempt that may have been applied
   */
  UnaryOperation(
      Engine engine,
      MethodDescriptor<Q, R> method,
      Q request,
      UnaryOperator<Q> asRetry,
      Optional<Key> key,
      Attempts attempts,
      Function<R, T> decode) {
    this.engine = engine;
    this.method = method;
    this.request = request;
    this.asRetry = asRetry;
    this.key = key;
    this.attempts = attempts;
    this.decode = decode;
  }

  /** Returns the endpoint of the last attempt. */
  Endpoint endpoint() {
    return endpoint;
  }

  /** Starts the operation, and sends every attempt to the same node. */
  CompletableFuture<T> startAt(Endpoint node) {
    endpoint = node;
    pinned = true;
    return start();
  }

  CompletableFuture<T> start() {
    result.whenComplete(
        (response, error) -> {
          if (result.isCancelled()) {
            cancelCall();
          }
        });
    attempt();
    return result;
  }

  private void cancelCall() {
    ClientCall<Q, R> running = call;
    if (running != null) {
      running.cancel("canceled by the caller", null);
    }
  }

  private void attempt() {
    SentTracer tracer = new SentTracer();
    try {
      send(tracer);
    } catch (RuntimeException e) {
      String address = endpoint == null ? "" : endpoint.address();
      result.completeExceptionally(
          attempts.finallyFailed(AttemptFailure.ofThrown(e, tracer.sent(), address)));
    }
  }

  private void send(SentTracer tracer) {
    endpoint = pinned ? endpoint : engine.choose(key, endpoint);
    attempts.begin();
    CallOptions options =
        CallOptions.DEFAULT
            .withDeadlineAfter(attempts.remaining().toNanos(), TimeUnit.NANOSECONDS)
            .withStreamTracerFactory(tracer.factory());
    ClientCall<Q, R> next = endpoint.channel().newCall(method, options);
    next.start(new ResponseListener(tracer), new Metadata());
    call = next;
    if (result.isDone()) {
      // The caller canceled the operation between attempts, or before the call was stored.
      cancelCall();
      return;
    }
    next.request(2);
    next.sendMessage(
        attempts.applicable(attempts.maybeApplied() ? asRetry.apply(request) : request));
    next.halfClose();
  }

  private void failed(Status status, Metadata trailers, boolean sent) {
    if (context.isCancelled() && status.getCode() == Status.Code.CANCELLED) {
      result.completeExceptionally(attempts.cancelled(sent, endpoint.address()));
      return;
    }
    AttemptFailure failure = AttemptFailure.ofCall(status, trailers, sent, endpoint.address());
    Optional<Duration> wait = attempts.failed(failure);
    if (result.isDone()) {
      return;
    }
    if (wait.isEmpty() || !engine.later(wait.get(), context, this::attemptAgain)) {
      result.completeExceptionally(attempts.exception(failure));
    }
  }

  private void attemptAgain() {
    if (result.isDone()) {
      return;
    }
    if (context.isCancelled()) {
      result.completeExceptionally(attempts.cancelled(false, endpoint.address()));
      return;
    }
    attempt();
  }

  /** Listens for the response to one attempt. */
  private final class ResponseListener extends ClientCall.Listener<R> {
    private final SentTracer tracer;
    private R message;

    ResponseListener(SentTracer tracer) {
      this.tracer = tracer;
    }

    @Override
    public void onMessage(R received) {
      message = received;
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
      if (!status.isOk()) {
        failed(status, trailers, tracer.sent());
      } else if (message == null) {
        failed(Status.INTERNAL.withDescription("the response has no message"), trailers, true);
      } else {
        succeeded(message);
      }
    }

    private void succeeded(R response) {
      T decoded;
      try {
        decoded = decode.apply(response);
      } catch (RuntimeException e) {
        result.completeExceptionally(
            attempts.finallyFailed(AttemptFailure.ofDecodeError(e, endpoint.address())));
        return;
      }
      result.complete(decoded);
    }
  }
}
