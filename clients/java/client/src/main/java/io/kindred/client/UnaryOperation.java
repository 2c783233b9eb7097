package io.kindred.client;

import com.google.protobuf.Message;
import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.Contexts;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.kindred.v1.ConsistencyLevel;
import io.kindred.v1.DeleteRequest;
import io.kindred.v1.GetBucketRequest;
import io.kindred.v1.Operation;
import io.kindred.v1.PutRequest;
import io.kindred.v1.TouchRequest;
import io.kindred.v1.TransactRequest;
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
 * remaining timeout. The first attempt may share a stream with other calls: see {@link Batcher}. In
 * a {@link KindredPipeline}, every attempt goes over one of the pipeline's streams.
 *
 * @param <Q> the request type
 * @param <R> the response type
 * @param <T> the result type
 */
final class UnaryOperation<Q, R, T> {

  static final Status NO_MESSAGE = Status.INTERNAL.withDescription("the response has no message");
  private static final Status NOT_SENT =
      Status.DEADLINE_EXCEEDED.withDescription(
          "the call timed out behind the client's other calls");

  /** A call with more bytes of values waits in the window for large calls. */
  private static final int SMALL_BYTES_MAX = 4 << 10;

  private final Engine engine;
  private final MethodDescriptor<Q, R> method;
  private final Q request;
  private final UnaryOperator<Q> asRetry;
  private final Optional<Key> key;
  private final Attempts attempts;
  private final Function<R, T> decode;
  private final Monitor monitor;
  private final StartDeadline deadline;
  private CompletableFuture<T> result;
  private Context context;
  private Endpoint endpoint;

  /** Returns the pipeline's stream to an endpoint. It is null outside a pipeline. */
  private Function<Endpoint, PipelineStream> pipeline;

  /** The endpoint of the first attempt of a CRDT update that may have been applied, or null. */
  private Endpoint origin;

  private boolean pinned;
  private Trace trace;
  private volatile ClientCall<Q, R> call;
  private volatile StreamedCall streamed;
  private volatile CompletableFuture<CallWindow.Slot> waiting;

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

  /** Starts the operation in a pipeline, where it outlives the caller's gRPC context. */
  CompletableFuture<T> startIn(
      Function<Endpoint, PipelineStream> streams, Trace itsTrace, CompletableFuture<T> future) {
    pipeline = streams;
    trace = itsTrace;
    return start(Context.ROOT, future);
  }

  CompletableFuture<T> start() {
    return start(Context.current(), new CompletableFuture<>());
  }

  private CompletableFuture<T> start(Context itsContext, CompletableFuture<T> future) {
    context = itsContext;
    result = future;
    result.whenComplete(
        (response, error) -> {
          if (isGivenUp()) {
            cancelCall();
          }
        });
    attempt();
    return result;
  }

  /** A pipelined operation loses its slot however its future completes, such as by orTimeout. */
  private boolean isGivenUp() {
    return pipeline == null ? result.isCancelled() : result.isDone();
  }

  /** Returns true if the request has the form in which a lock's holder renews or releases it. */
  private boolean isLeaseCall() {
    ConsistencyLevel level = ConsistencyLevel.CONSISTENCY_LEVEL_LINEARIZABLE;
    if (request instanceof TouchRequest touch) {
      return !touch.getContext().isEmpty() && touch.getOptions().getConsistency() == level;
    }
    return request instanceof DeleteRequest delete
        && !delete.getContext().isEmpty()
        && delete.getOptions().getConsistency() == level;
  }

  private boolean isLarge() {
    return Uploads.bytesOf(request) > SMALL_BYTES_MAX;
  }

  private void cancelCall() {
    CompletableFuture<CallWindow.Slot> unsent = waiting;
    if (unsent != null) {
      unsent.complete(null);
    }
    StreamedCall shared = streamed;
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

  private void attemptFailed(Status status, Metadata trailers, boolean sent, boolean streamEnded) {
    if (context.isCancelled() && status.getCode() == Status.Code.CANCELLED) {
      result.completeExceptionally(attempts.cancelled(sent, endpoint.address()));
      return;
    }
    AttemptFailure failure = AttemptFailure.ofCall(status, trailers, sent, endpoint.address());
    Duration hold = deadline.failed(request, failure);
    // Another operation may have ended the stream, so retry as if the connection had broken.
    Optional<Duration> wait = attempts.failed(streamEnded ? failure.asUnavailable() : failure);
    if (wait.isPresent() && wait.get().compareTo(hold) < 0) {
      wait = Optional.of(hold).filter(delay -> delay.compareTo(attempts.remaining()) < 0);
    }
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
  private final class Attempt extends ClientCall.Listener<R> implements StreamedCall.Owner {
    private final SentTracer tracer = new SentTracer();

    /** The batcher that counts this attempt as in flight, or null. */
    private final AtomicReference<Batcher> counted = new AtomicReference<>();

    private final AtomicReference<CallWindow.Slot> slot = new AtomicReference<>();
    private Optional<String> token = Optional.empty();

    /** An attempt leaves a failed endpoint only once, because every endpoint may have failed. */
    private boolean moved;

    /** The endpoint's batcher if enough calls are in flight to batch them, or null. */
    private Batcher busy;

    private Q outgoing;
    private R message;
    private volatile Monitor.Flight flight;
    private volatile Uploads.Upload upload;
    private volatile StreamedCall queued;
    private volatile ClientCall<Q, R> alone;
    private volatile StreamConnections.Lease reserved;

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
      boolean transaction = request instanceof TransactRequest;
      final boolean retry = attempts.maybeApplied() || transaction && endpoint != null;
      // Retries are never batched, so a problem with streams costs a call at most one attempt.
      boolean batchable =
          endpoint == null
              && pipeline == null
              && !isLeaseCall()
              && engine.batching().isPresent()
              && (transaction ? key.isPresent() : StreamedCall.isBatchable(method));
      boolean inRuns = batchable && engine.batchable().get() + 1 >= Batcher.CALLS_MIN;
      Optional<Key> routed = pipeline == null ? key : key.filter(engine::routesPipelined);
      boolean toLeader = attempts.isWrite() && pipeline == null;
      endpoint = pinned ? endpoint : engine.choose(routed, endpoint, inRuns, toLeader);
      attempts.begin();
      outgoing = attempts.applicable(retry ? asRetry.apply(request) : request);
      if (pipeline != null) {
        sendPipelined();
        return;
      }
      if (origin != null) {
        engine
            .pool()
            .regions()
            .near(origin, endpoint, attempts.remaining())
            .thenAccept(
                near -> {
                  endpoint = near;
                  watch();
                  context.run(() -> guarded(this::sendUnary));
                });
        return;
      }
      if (batchable || isLarge()) {
        enterWindow();
      } else {
        send(null);
      }
    }

    /** Sends a batchable or large attempt as soon as its endpoint has room for it. */
    private void enterWindow() {
      Batcher batcher = isLarge() ? null : endpoint.batcher(engine.batching().get());
      CallWindow window = batcher == null ? endpoint.largeCalls() : batcher.window();
      slot.set(window.tryEnter(Uploads.bytesOf(request)));
      // The put that acquires a lock never waits, because the lease counts from before the wait.
      boolean takesLock = request instanceof PutRequest put && put.hasWaiterId();
      if (slot.get() != null || takesLock || batcher != null && batcher.isOff()) {
        send(batcher);
        return;
      }
      fetchToken();
      CompletableFuture<CallWindow.Slot> admitted =
          window.await(
              Uploads.bytesOf(request), attempts.remaining(), engine.graceOf(attempts, context));
      waiting = admitted;
      Context.CancellationListener listener = canceled -> admitted.complete(null);
      context.addListener(listener, Runnable::run);
      if (isGivenUp()) {
        cancelCall();
      }
      admitted.thenAcceptAsync(
          given -> {
            context.removeListener(listener);
            slot.set(given);
            if (given != null) {
              attempts.extend(given.extension());
            }
            context.run(() -> guarded(() -> afterWait(batcher)));
          },
          engine.results());
    }

    private void afterWait(Batcher batcher) {
      if (context.isCancelled()) {
        failed(Contexts.statusFromCancelled(context), new Metadata(), false);
      } else if (slot.get() == null || result.isDone()) {
        failed(NOT_SENT, new Metadata(), false);
      } else if (moved || isHealthy(batcher)) {
        send(batcher);
      } else {
        moved = true;
        slot.getAndSet(null).release();
        endpoint = engine.choose(key, endpoint, true, attempts.isWrite());
        enterWindow();
      }
    }

    private boolean isHealthy(Batcher batcher) {
      return endpoint.mayLead()
          && engine.pool().regions().allows(endpoint.address())
          && (batcher == null || !batcher.hasLostStream());
    }

    /** The token may depend on the caller's thread or context, so fetch it before any wait. */
    private void fetchToken() {
      if (token.isEmpty()) {
        token =
            engine
                .batching()
                .flatMap(Batcher.Settings::token)
                .map(source -> String.valueOf(source.get()));
      }
    }

    /** Starts the attempt. The batcher is null unless the attempt is batchable. */
    private void send(Batcher batcher) {
      heldBack =
          key.isPresent()
              && attempts.isWrite()
              && attempts.hasMore()
              && !isLeaseCall()
              && monitor.isUnchecked(endpoint, request);
      if (!heldBack) {
        watch();
      }
      if (batcher != null) {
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
      upload = monitor.uploads().begin(outgoing, attempts);
      long uploadNanos = upload == null ? 0 : upload.allowanceNanos();
      long window = Monitor.NEVER;
      // A pinned call can't move, but the wait for a new bucket skips an unresponsive node.
      if (attempts.hasMore() && (!pinned || request instanceof GetBucketRequest)) {
        window = attempts.isWrite() ? deadline.prepare(outgoing, uploadNanos) : 0;
      }
      outgoing = deadline.addTo(outgoing);
      flight = monitor.call(endpoint, window, this::abandon);
      if (upload != null) {
        flight.markAsUpload();
      }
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
      Operation operation = StreamedCall.operation(outgoing);
      if (!StreamedCall.isBatchable(operation)) {
        return false;
      }
      fetchToken();
      StreamedCall shared = newCall(operation);
      if (!busy.submit(method, shared, token)) {
        return false;
      }
      shared.watch();
      await(shared);
      return true;
    }

    private void sendPipelined() {
      PipelineStream stream = pipeline.apply(endpoint);
      StreamedCall shared = newCall(StreamedCall.operation(outgoing));
      // Backpressure can delay a write for long, so it has no start deadline and never moves.
      if (attempts.hasMore() && !attempts.isWrite()) {
        shared.makeMovable();
      }
      stream.send(shared);
      await(shared);
    }

    private StreamedCall newCall(Operation operation) {
      return new StreamedCall(engine, operation, trace, context, attempts.remaining(), this);
    }

    private void await(StreamedCall shared) {
      queued = shared;
      streamed = shared;
      if (isGivenUp()) {
        cancelCall();
      }
    }

    @Override
    public void notExecuted(Status why) {
      if (pipeline == null) {
        guarded(this::sendUnary);
      } else {
        failed(why, new Metadata(), false);
      }
    }

    @Override
    public void interrupted(Status status) {
      leave();
      attemptFailed(status, new Metadata(), true, true);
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
      reserved = isLeaseCall() ? target.leaseCalls().lease() : null;
      ClientCall<Q, R> next =
          (reserved == null ? target.channel() : reserved.channel()).newCall(method, options);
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
      if (reserved != null) {
        reserved.release();
      }
      if (upload != null) {
        upload.end();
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
      CallWindow.Slot held = slot.getAndSet(null);
      if (held != null) {
        held.release();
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
      attemptFailed(
          rejected ? Monitor.UNRESPONSIVE : explained, trailers, sent && !heldBack, false);
    }

    @Override
    @SuppressWarnings("unchecked") // A batched call returns the response type of its method.
    public void succeeded(Object response) {
      CallWindow.Slot held = slot.get();
      if (held != null) {
        held.succeeded();
      }
      leave();
      endpoint.health().progressed(System.nanoTime());
      if (upload != null) {
        upload.succeeded();
      }
      if (busy != null) {
        busy.observe(method, ((Message) response).getSerializedSize());
      }
      if (key.isPresent() && pipeline == null && Responses.isLinearizableWrite(response)) {
        engine.routing().wroteLinearizable(key.get());
      }
      T decoded;
      try {
        decoded = decode.apply((R) response);
      } catch (AppliedException e) {
        result.completeExceptionally(e);
        return;
      } catch (RuntimeException e) {
        result.completeExceptionally(
            attempts.finallyFailed(AttemptFailure.ofDecodeError(e, endpoint.address())));
        return;
      }
      result.complete(decoded);
    }
  }
}
