package io.kindred.client;

import io.grpc.Context;
import io.grpc.Deadline;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiConsumer;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;

/** The routing, timeout and retry logic that all of a client's operations share. */
final class Engine {

  private static final Duration REGION_POLL = Duration.ofMillis(20);

  private final EndpointPool pool;
  private final RetryPolicy policy;
  private final Duration timeout;
  private final Duration grace;
  private final Executor executor;
  private final Optional<ExecutorService> ownedExecutor;
  private final ScheduledExecutorService timer;
  private final DirectRouting routing;
  private final Optional<Batcher.Settings> batching;
  private final Optional<Supplier<Map<String, String>>> traceSource;
  private final Executor results = new BurstExecutor(this::execute);
  private final AtomicInteger batchable = new AtomicInteger();
  private final DefaultLevels levels = new DefaultLevels();
  private final Members members = new Members(this);
  private final UpdateQueue updates = new UpdateQueue();

  Engine(
      EndpointPool pool,
      RetryPolicy policy,
      Duration timeout,
      Duration grace,
      Executor executor,
      Optional<ExecutorService> ownedExecutor,
      ScheduledExecutorService timer,
      DirectRouting.Mode routingMode,
      Optional<Batcher.Settings> batching,
      Optional<Supplier<Map<String, String>>> traceSource,
      List<String> regions,
      BiConsumer<String, String> onRegionChange) {
    this.pool = pool;
    this.policy = policy;
    this.timeout = timeout;
    this.grace = grace;
    this.executor = executor;
    this.ownedExecutor = ownedExecutor;
    this.timer = timer;
    this.batching = batching;
    this.traceSource = traceSource;
    this.routing = new DirectRouting(this, routingMode);
    if (!regions.isEmpty()) {
      pool.regions().restrict(regions, this, onRegionChange);
    }
    if (routingMode == DirectRouting.Mode.ALL_NODES) {
      // Prefetch the default bucket's table. Other tables are fetched on first use.
      routing.placement(Key.DEFAULT_BUCKET);
    }
  }

  EndpointPool pool() {
    return pool;
  }

  DefaultLevels levels() {
    return levels;
  }

  UpdateQueue updates() {
    return updates;
  }

  Members members() {
    return members;
  }

  DirectRouting routing() {
    return routing;
  }

  Executor executor() {
    return executor;
  }

  /** Returns the batching settings, or empty if batching is off. */
  Optional<Batcher.Settings> batching() {
    return batching;
  }

  /** Returns the count of batchable first attempts in flight, over all endpoints. */
  AtomicInteger batchable() {
    return batchable;
  }

  /** Returns the executor that completes batched calls. */
  Executor results() {
    return results;
  }

  /** Returns the trace context for an operation that starts now. */
  Trace trace() {
    return traceSource.isPresent() ? Trace.current(traceSource.get()) : Trace.NONE;
  }

  /** Starts a step in the trace context of the operation that it belongs to. */
  <T> T inTrace(Trace trace, Supplier<T> step) {
    return traceSource.isPresent() ? trace.start(step) : step.get();
  }

  Attempts newRead() {
    return Attempts.ofRead(policy, timeoutNow());
  }

  /**
   * Returns the retry state for resuming a stream. Only the timeout limits the retries; there is no
   * maximum number of attempts.
   */
  Attempts newStream() {
    return Attempts.ofRead(new RetryPolicy(Integer.MAX_VALUE, policy.random()), timeoutNow());
  }

  Attempts newWrite(RequestId requestId) {
    return Attempts.ofWrite(policy, timeoutNow(), requestId);
  }

  Attempts newRead(Key key, ReadOptions options) {
    return options.isInherited() ? newRead().inheriting(levels, key.place().bucket()) : newRead();
  }

  /** Returns the retry state of a write whose options have a request ID. */
  Attempts newWrite(Key key, WriteOptions options) {
    Attempts attempts = newWrite(options.requestId().orElseThrow()).resent(!options.isGenerated());
    return options.isInherited() ? attempts.inheriting(levels, key.place().bucket()) : attempts;
  }

  Attempts newSingleWrite() {
    return Attempts.ofSingleWrite(policy, timeoutNow());
  }

  /** Returns the client's timeout, capped by the deadline of the caller's gRPC context. */
  Duration timeoutNow() {
    return timeoutIn(Context.current());
  }

  Duration timeoutIn(Context context) {
    Deadline deadline = context.getDeadline();
    if (deadline == null) {
      return timeout;
    }
    Duration left = Duration.ofNanos(Math.max(0, deadline.timeRemaining(TimeUnit.NANOSECONDS)));
    return left.compareTo(timeout) < 0 ? left : timeout;
  }

  /** Returns how far waiting in a {@link CallWindow} may still extend an operation's timeout. */
  Duration graceOf(Attempts attempts, Context context) {
    long nanos = grace.minus(attempts.extension()).toNanos();
    Deadline deadline = context.getDeadline();
    if (deadline != null) {
      long leftNanos = deadline.timeRemaining(TimeUnit.NANOSECONDS);
      nanos = Math.min(nanos, leftNanos - attempts.remaining().toNanos());
    }
    return Duration.ofNanos(Math.max(0, nanos));
  }

  /** Returns how long an update waits after losing a race. See {@link RetryPolicy#raceBackoff}. */
  Duration raceBackoff(int races, Duration cycle) {
    return policy.raceBackoff(races, cycle);
  }

  <Q, R, T> CompletableFuture<T> read(
      MethodDescriptor<Q, R> method, Q request, Optional<Key> key, Function<R, T> decode) {
    return new UnaryOperation<>(
            this, method, request, UnaryOperator.identity(), key, newRead(), decode)
        .start();
  }

  <Q, R, T> CompletableFuture<T> read(
      MethodDescriptor<Q, R> method,
      Q request,
      Key key,
      ReadOptions options,
      Function<R, T> decode) {
    return new UnaryOperation<>(
            this,
            method,
            request,
            UnaryOperator.identity(),
            Optional.of(key),
            newRead(key, options),
            decode)
        .start();
  }

  /** Reads from one particular node. */
  <Q, R> CompletableFuture<R> readFrom(Endpoint node, MethodDescriptor<Q, R> method, Q request) {
    return new UnaryOperation<Q, R, R>(
            this,
            method,
            request,
            UnaryOperator.identity(),
            Optional.empty(),
            newRead(),
            Function.identity())
        .startAt(node);
  }

  /**
   * Executes a write.
   *
   * @param asRetry builds the request to resend if an earlier attempt may have been applied
   */
  <Q, R, T> CompletableFuture<T> write(
      MethodDescriptor<Q, R> method,
      Q request,
      UnaryOperator<Q> asRetry,
      Key key,
      Attempts attempts,
      Function<R, T> decode) {
    return new UnaryOperation<>(this, method, request, asRetry, Optional.of(key), attempts, decode)
        .start();
  }

  /**
   * Starts an operation that is aborted if the time limit elapses or the gRPC context is canceled.
   */
  <T> CompletableFuture<T> within(
      Duration limit, Context context, Supplier<CompletableFuture<T>> operation) {
    Context.CancellableContext limited;
    try {
      limited = context.withDeadlineAfter(limit.toNanos(), TimeUnit.NANOSECONDS, timer);
    } catch (RejectedExecutionException closed) {
      return CompletableFuture.failedFuture(
          new KindredException(
              "the client is closed", Status.Code.UNAVAILABLE, WriteOutcome.NOT_APPLIED));
    }
    Context previous = limited.attach();
    try {
      return operation.get().whenComplete((result, error) -> limited.cancel(null));
    } finally {
      limited.detach(previous);
    }
  }

  /**
   * Chooses the endpoint for an attempt.
   *
   * @param key the operation's key, if it has one
   * @param last the previous attempt's endpoint, or null for the first attempt
   */
  Endpoint choose(Optional<Key> key, Endpoint last) {
    return choose(key, last, false, false);
  }

  /** Chooses an endpoint, and rotates in runs if the client is busy enough to batch the call. */
  Endpoint choose(Optional<Key> key, Endpoint last, boolean busy, boolean toLeader) {
    if (key.isPresent() && last == null) {
      Optional<Endpoint> replica = routing.replica(key.get(), busy, toLeader);
      if (replica.isPresent()) {
        return replica.get();
      }
    }
    return pool.next(last, busy);
  }

  /** Returns false if a pipelined operation on the key must go to a listed endpoint. */
  boolean routesPipelined(Key key) {
    return !routing.discovers(key);
  }

  /**
   * Returns how long an operation may wait for its region, which leaves some time for an attempt.
   */
  Duration regionWait(Duration remaining) {
    return remaining.minusNanos(Math.min(timeout.toNanos() / 2, TimeUnit.SECONDS.toNanos(1)));
  }

  /**
   * Schedules an attempt for later, and returns true, if it should wait for the client's cluster or
   * region. Throws if the attempt must not be sent, because the client hasn't chosen a cluster.
   */
  boolean postpones(Attempts attempts, Context context, Runnable attempt) {
    CompletableFuture<Void> awaited = attempts.swapSurvey(null);
    CompletableFuture<Void> survey = awaited == null ? pool.cluster().pending() : null;
    if (survey != null) {
      attempts.swapSurvey(survey);
      CompletableFuture<Void> over =
          survey
              .copy()
              .completeOnTimeout(null, attempts.remaining().toNanos(), TimeUnit.NANOSECONDS);
      Context.CancellationListener listener = cancelled -> over.complete(null);
      context.addListener(listener, Runnable::run);
      over.thenRun(
          () -> {
            context.removeListener(listener);
            execute(context.wrap(attempt));
          });
      return true;
    }
    pool.cluster().check(awaited);
    return pool.regions().isPending()
        && !context.isCancelled()
        && !regionWait(attempts.remaining()).isNegative()
        && later(REGION_POLL, context, attempt);
  }

  /** Records the map version that a response reported. */
  void observe(Key key, long topologyEpoch) {
    routing.observe(key, topologyEpoch);
  }

  /**
   * Runs a task after a delay, or earlier if the gRPC context is canceled. The task runs in that
   * context on the client's executor.
   *
   * @return false if the client is closed
   */
  boolean later(Duration wait, Context context, Runnable task) {
    AtomicBoolean begun = new AtomicBoolean();
    Context.CancellationListener[] listener = new Context.CancellationListener[1];
    Runnable once =
        () -> {
          if (begun.compareAndSet(false, true)) {
            context.removeListener(listener[0]);
            context.run(task);
          }
        };
    listener[0] = cancelled -> once.run();
    try {
      timer.schedule(() -> execute(once), wait.toNanos(), TimeUnit.NANOSECONDS);
    } catch (RejectedExecutionException closed) {
      return false;
    }
    context.addListener(listener[0], executor);
    return true;
  }

  /** Runs a task on the client's executor. */
  void execute(Runnable task) {
    execute(executor, task);
  }

  /** Runs a task on an executor that may have been shut down. */
  static void execute(Executor executor, Runnable task) {
    try {
      executor.execute(task);
    } catch (RejectedExecutionException closed) {
      // The client is closed. Run the task inline so that the waiting caller gets an error.
      task.run();
    }
  }

  ScheduledExecutorService timer() {
    return timer;
  }

  void close() {
    pool.close();
    // Don't cancel scheduled retries. They must run in order to fail their operations, which would
    // otherwise hang.
    timer.shutdown();
    ownedExecutor.ifPresent(ExecutorService::shutdown);
  }
}
