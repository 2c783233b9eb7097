package io.kindred.client;

import com.google.protobuf.Message;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.kindred.v1.GetBucketRequest;
import io.kindred.v1.Operation;
import io.kindred.v1.UpdateRequest;
import java.time.Duration;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;
import java.util.function.UnaryOperator;

/**
 * Runs a unary RPC across all of its attempts. Each attempt goes to the next endpoint with the
 * remaining timeout. The first attempt may share a stream with other calls: see {@link Batcher}.
 *
 * @param <Q> the request type
 * @param <R> the response type
 * @param <T> the result type
 */
final class UnaryOperation<Q, R, T> {

  static final Status NO_MESSAGE = Status.INTERNAL.withDescription("the response has no message");

  private final Engine engine;
  private final MethodDescriptor<Q, R> method;
  private final Q request;
  private final UnaryOperator<Q> asRetry;
  private final Optional<Key> key;
  private final Attempts attempts;
  private final Function<R, T> decode;
  private final Context context = Context.current();
  private final CompletableFuture<T> result = new CompletableFuture<>();
  private final Monitor monitor;
  private final StartDeadline deadline;
  private Endpoint endpoint;

  /** The endpoint of the first attempt of a CRDT update that may have been applied, or null. */
  private Endpoint origin;

  private boolean pinned;
  private Trace trace;
  private volatile ClientCall<Q, R> call;
  private volatile BatchedCall batched;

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
    this.monitor = engine.pool().monitor();
    this.deadline = new StartDeadline(monitor.clock());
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
    BatchedCall shared = batched;
    if (shared != null) {
      shared.abort(Status.CANCELLED);
    }
    ClientCall<Q, R> running = call;
    if (running != null) {
      running.cancel("canceled by the caller", null);
    }
  }

  private void attempt() {
    Attempt attempt = new Attempt();
    attempt.guarded(attempt::begin);
  }

  private void attemptFailed(Status status, Metadata trailers, boolean sent) {
    if (context.isCancelled() && status.getCode() == Status.Code.CANCELLED) {
      result.completeExceptionally(attempts.cancelled(sent, endpoint.address()));
      return;
    }
    AttemptFailure failure = AttemptFailure.ofCall(status, trailers, sent, endpoint.address());
    deadline.failed(failure);
    Optional<Duration> wait = attempts.failed(failure);
    if (origin == null && request instanceof UpdateRequest && attempts.maybeApplied()) {
      origin = endpoint;
    }
    if (result.isDone()) {
      return;
    }
    if (wait.isEmpty()
        || (pinned && status == Monitor.UNRESPONSIVE)
        || !engine.later(wait.get(), context, this::attemptAgain)) {
      result.completeExceptionally(attempts.exception(failure));
    }
  }

  private void attemptAgain() {
    if (result.isDone()) {
      return;
    }
    if (context.isCancelled()) {
      result.completeExceptionally(
          attempts.cancelled(false, endpoint == null ? "" : endpoint.address()));
      return;
    }
    attempt();
  }

  /** Sends one attempt, on a shared stream or as a unary RPC, and listens for its response. */
  private final class Attempt extends ClientCall.Listener<R> implements BatchedCall.Owner {
    private final SentTracer tracer = new SentTracer();

    /** The batcher that counts this attempt as in flight, or null. */
    private final AtomicReference<Batcher> counted = new AtomicReference<>();

    private Optional<String> token = Optional.empty();

    /** The endpoint's batcher if enough calls are in flight to batch them, or null. */
    private Batcher busy;

    private Q outgoing;
    private R message;
    private volatile Monitor.Flight flight;
    private volatile BatchedCall queued;
    private volatile ClientCall<Q, R> alone;

    /**
     * True while the request waits for a probe of its endpoint. Only its headers have been sent.
     */
    private volatile boolean heldBack;

    private volatile boolean rejected;
    private boolean left;

    void guarded(Runnable step) {
      try {
        step.run();
      } catch (RuntimeException e) {
        leave();
        String address = endpoint == null ? "" : endpoint.address();
        result.completeExceptionally(
            attempts.finallyFailed(AttemptFailure.ofThrown(e, tracer.sent(), address)));
      }
    }

    void begin() {
      if (trace == null) {
        trace = engine.trace();
      }
      if (engine.postpones(attempts, context, UnaryOperation.this::attemptAgain)) {
        return;
      }
      // Retries are never batched, so a problem with streams costs a call at most one attempt.
      boolean batchable =
          endpoint == null && engine.batching().isPresent() && BatchedCall.supports(method);
      boolean inRuns = batchable && engine.batchable().get() + 1 >= Batcher.CALLS_MIN;
      endpoint = pinned ? endpoint : engine.choose(key, endpoint, inRuns);
      attempts.begin();
      outgoing = attempts.applicable(attempts.maybeApplied() ? asRetry.apply(request) : request);
      if (origin != null) {
        engine
            .pool()
            .regions()
            .near(origin, endpoint, attempts.remaining())
            .thenAccept(
                near -> {
                  endpoint = near;
                  watch();
                  context.run(this::sendAlone);
                });
        return;
      }
      heldBack =
          key.isPresent()
              && attempts.isWrite()
              && attempts.hasMore()
              && monitor.isUnchecked(endpoint);
      if (!heldBack) {
        watch();
      }
      if (batchable) {
        Batcher batcher = endpoint.batcher(engine.batching().get());
        counted.set(batcher);
        engine.batchable().incrementAndGet();
        busy = batcher.enter() ? batcher : null;
      }
      if (busy == null || heldBack || !batch()) {
        sendUnary();
      }
    }

    /**
     * Sets the start deadline, and lets the monitor cancel the attempt once it is safe to resend.
     */
    private void watch() {
      long window = Monitor.NEVER;
      // A pinned call can't move, but the wait for a new bucket skips an unresponsive node.
      if (attempts.hasMore() && (!pinned || request instanceof GetBucketRequest)) {
        window = attempts.isWrite() ? deadline.prepare(outgoing) : 0;
      }
      outgoing = deadline.addTo(outgoing);
      flight = monitor.call(endpoint, window, this::abandon);
    }

    private void abandon() {
      if (alone != null) {
        alone.cancel("abandoned", null);
      } else if (queued != null) {
        queued.abort(Status.CANCELLED);
      }
    }

    /** Queues the attempt on a shared stream, or returns false. */
    private boolean batch() {
      Optional<Operation> operation = BatchedCall.operation(outgoing);
      if (operation.isEmpty()) {
        return false;
      }
      // Fetch the token here, because it may depend on the caller's thread or context.
      token = busy.settings().token().map(source -> String.valueOf(source.get()));
      BatchedCall shared =
          new BatchedCall(engine, operation.get(), trace, context, attempts.remaining(), this);
      if (!busy.submit(method, shared, token)) {
        return false;
      }
      queued = shared;
      batched = shared;
      shared.watch();
      return true;
    }

    @Override
    public void sendAlone() {
      guarded(this::sendUnary);
    }

    private void sendUnary() {
      CallOptions options =
          CallOptions.DEFAULT
              .withDeadlineAfter(attempts.remaining().toNanos(), TimeUnit.NANOSECONDS)
              .withStreamTracerFactory(tracer.factory());
      if (token.isPresent()) {
        options = options.withOption(BearerToken.CHOSEN, token);
      }
      Endpoint target = endpoint;
      ClientCall<Q, R> next = target.channel().newCall(method, options);
      next.start(this, trace.headers());
      call = next;
      if (result.isDone()) {
        // The caller canceled the operation between attempts, or before the call was stored.
        cancelCall();
        return;
      }
      next.request(2);
      if (heldBack) {
        // The call has started anyway, because tokens and interceptors may need the caller's
        // thread.
        monitor
            .check(target, attempts.remaining().dividedBy(2))
            .thenRun(() -> guarded(() -> release(next)));
      } else {
        sendMessage(next);
      }
    }

    private void release(ClientCall<Q, R> started) {
      synchronized (this) {
        if (left) {
          return;
        }
        rejected = endpoint.health().isEjected();
        if (!rejected) {
          heldBack = false;
          watch();
        }
      }
      if (rejected) {
        started.cancel("abandoned", null);
      } else {
        sendMessage(started);
      }
    }

    private void sendMessage(ClientCall<Q, R> started) {
      started.sendMessage(outgoing);
      started.halfClose();
      alone = started;
    }

    private void leave() {
      synchronized (this) {
        left = true;
      }
      if (flight != null) {
        flight.end();
        deadline.ended(endpoint);
      }
      Batcher batcher = counted.getAndSet(null);
      if (batcher != null) {
        batcher.leave();
        engine.batchable().decrementAndGet();
      }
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
        failed(NO_MESSAGE, trailers, true);
      } else {
        succeeded(message);
      }
    }

    @Override
    public void failed(Status status, Metadata trailers, boolean sent) {
      leave();
      Status explained = flight == null ? status : flight.explain(status);
      attemptFailed(rejected ? Monitor.UNRESPONSIVE : explained, trailers, sent && !heldBack);
    }

    @Override
    @SuppressWarnings("unchecked") // A batched call returns the response type of its method.
    public void succeeded(Object response) {
      leave();
      endpoint.health().callSucceeded(System.nanoTime());
      if (busy != null) {
        busy.observe(method, ((Message) response).getSerializedSize());
      }
      T decoded;
      try {
        decoded = decode.apply((R) response);
      } catch (RuntimeException e) {
        result.completeExceptionally(
            attempts.finallyFailed(AttemptFailure.ofDecodeError(e, endpoint.address())));
        return;
      }
      result.complete(decoded);
    }
  }
}
