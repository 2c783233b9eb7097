package io.kindred.client;

import io.grpc.Context;
import io.kindred.v1.Operation;
import io.kindred.v1.OperationResult;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ScheduledFuture;
import java.util.concurrent.Semaphore;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * Multiplexes many operations over one stream per node, for the highest throughput. Responses
 * arrive in any order.
 *
 * <p>Operations that are submitted while the stream is busy are batched into one message. The
 * number of operations in flight is limited, and further calls block until one completes. An
 * operation can be at most 3 MiB, so use the client directly for larger values. If a stream ends,
 * pending operations are retried on another stream, and writes keep their request IDs.
 *
 * <p>Futures complete on the threads that receive responses. Dependent stages must not block or
 * submit operations to a full pipeline. For such work, use the {@code Async} methods of {@link
 * CompletableFuture}. Canceling a future discards the response, but the operation may still run.
 *
 * <p>This class is thread-safe.
 */
public final class KindredPipeline implements AutoCloseable {

  static final int DEFAULT_IN_FLIGHT_MAX = 1_024;

  /**
   * The maximum size of an operation, safely below the server's message size limit. Larger
   * operations must use a unary call.
   */
  private static final int OPERATION_BYTES_MAX = 3 << 20;

  /** How often to check for operations that have passed their deadline without a response. */
  private static final long SWEEP_MILLIS = 50;

  private final Engine engine;
  private final ReadOptions defaultRead;
  private final WriteOptions defaultWrite;
  private final int inFlightMax;
  private final Semaphore permits;
  private final Set<PipelinedOperation<?>> inFlight = ConcurrentHashMap.newKeySet();
  private final Map<Endpoint, PipelineStream> streams = new ConcurrentHashMap<>();
  private final PipelineStream.Owner owner = new StreamOwner();
  private final ScheduledFuture<?> sweeper;
  private volatile boolean closed;

  KindredPipeline(
      Engine engine, ReadOptions defaultRead, WriteOptions defaultWrite, int inFlightMax) {
    if (inFlightMax < 1) {
      throw new IllegalArgumentException("inFlightMax must be at least 1, got " + inFlightMax);
    }
    this.engine = engine;
    this.defaultRead = defaultRead;
    this.defaultWrite = defaultWrite;
    this.inFlightMax = inFlightMax;
    this.permits = new Semaphore(inFlightMax);
    this.sweeper =
        engine
            .timer()
            .scheduleWithFixedDelay(this::sweep, SWEEP_MILLIS, SWEEP_MILLIS, TimeUnit.MILLISECONDS);
  }

  /**
   * Reads a key with the client's default options.
   *
   * @param key the key
   * @return the key's state
   */
  public CompletableFuture<GetResult> get(Key key) {
    return get(key, defaultRead);
  }

  /**
   * Reads a key.
   *
   * @param key the key
   * @param options the read options
   * @return the key's state
   */
  public CompletableFuture<GetResult> get(Key key, ReadOptions options) {
    return submit(
        key,
        Operation.newBuilder().setGet(Requests.get(key, options)),
        () -> engine.newRead(key, options),
        result -> {
          engine.observe(key, result.getGet().getReport().getTopologyEpoch());
          return Responses.get(result.getGet());
        });
  }

  /**
   * Stores a value without a context, using the bucket's blind write mode.
   *
   * @param key the key
   * @param value the value to store
   * @return the write's dot and the context for the next write
   */
  public CompletableFuture<WriteResult> put(Key key, Value value) {
    return put(key, value, PutOptions.DEFAULT);
  }

  /**
   * Stores a value.
   *
   * @param key the key
   * @param value the value to store
   * @param options the context or blind write mode, the expiration, and the write options
   * @return the write's dot and the context for the next write
   */
  public CompletableFuture<WriteResult> put(Key key, Value value, PutOptions options) {
    WriteOptions write = options.write().orElse(defaultWrite).identified();
    return submit(
        key,
        Operation.newBuilder().setPut(Requests.put(key, value, options, write)),
        () -> engine.newWrite(key, write),
        result -> {
          engine.observe(key, result.getPut().getReport().getTopologyEpoch());
          return Responses.put(result.getPut());
        });
  }

  /**
   * Deletes a key without a context, using the bucket's blind write mode.
   *
   * @param key the key
   * @return the deletion's dot and the context for the next write
   */
  public CompletableFuture<WriteResult> delete(Key key) {
    return delete(key, DeleteOptions.DEFAULT);
  }

  /**
   * Deletes a key.
   *
   * @param key the key
   * @param options the context or blind write mode, and the write options
   * @return the deletion's dot and the context for the next write
   */
  public CompletableFuture<WriteResult> delete(Key key, DeleteOptions options) {
    WriteOptions write = options.write().orElse(defaultWrite).identified();
    return submit(
        key,
        Operation.newBuilder().setDelete(Requests.delete(key, options, write)),
        () -> engine.newWrite(key, write),
        result -> {
          engine.observe(key, result.getDelete().getReport().getTopologyEpoch());
          return Responses.delete(result.getDelete());
        });
  }

  /**
   * Changes a key's expiration without changing its value.
   *
   * @param key the key
   * @param expiry a TTL, an absolute time, or no expiration
   * @return whether the key had a value
   */
  public CompletableFuture<TouchResult> touch(Key key, Expiry expiry) {
    return touch(key, expiry, TouchOptions.DEFAULT);
  }

  /**
   * Changes a key's expiration without changing its value.
   *
   * @param key the key
   * @param expiry a TTL, an absolute time, or no expiration
   * @param options the context and write options
   * @return whether the key had a value
   */
  public CompletableFuture<TouchResult> touch(Key key, Expiry expiry, TouchOptions options) {
    WriteOptions write = options.write().orElse(defaultWrite).identified();
    return submit(
        key,
        Operation.newBuilder().setTouch(Requests.touch(key, expiry, options, write)),
        () -> engine.newWrite(key, write),
        result -> Responses.touch(result.getTouch()));
  }

  /**
   * Waits for all operations to complete and closes the streams. An operation stops counting as in
   * flight just before its future completes, so the last future may complete slightly after this
   * method returns.
   */
  @Override
  public void close() {
    closed = true;
    // Acquire all permits to wait for the in-flight operations to finish. The wait is bounded,
    // because every operation has a deadline.
    permits.acquireUninterruptibly(inFlightMax);
    permits.release(inFlightMax);
    sweeper.cancel(false);
    streams.forEach(
        (endpoint, stream) -> {
          // A concurrent close must not half-close the stream a second time.
          if (streams.remove(endpoint, stream)) {
            stream.halfClose();
          }
        });
  }

  private <T> CompletableFuture<T> submit(
      Key key,
      Operation.Builder message,
      Supplier<Attempts> newAttempts,
      Function<OperationResult, T> decode) {
    engine.trace().addTo(message);
    acquire(newAttempts);
    Attempts attempts = newAttempts.get();
    if (engine.pool().regions().isPending()) {
      engine.pool().regions().await(engine.regionWait(attempts.remaining()));
    }
    PipelinedOperation<T> operation =
        new PipelinedOperation<>(key, message, attempts, decode, this::left);
    if (operation.bytes() > OPERATION_BYTES_MAX) {
      // Don't send an oversized operation. The server would close the stream, which would fail
      // every other operation on that stream.
      operation.giveUp(
          AttemptFailure.ofTooLarge(
              "a pipelined operation must be at most "
                  + OPERATION_BYTES_MAX
                  + " bytes, got "
                  + operation.bytes()));
      return operation;
    }
    inFlight.add(operation);
    send(operation);
    return operation;
  }

  private void acquire(Supplier<Attempts> newAttempts) {
    try {
      permits.acquire();
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw newAttempts.get().cancelled(false, "");
    }
    if (closed) {
      permits.release();
      throw new IllegalStateException("the pipeline is closed");
    }
  }

  private void left(PipelinedOperation<?> operation) {
    inFlight.remove(operation);
    permits.release();
  }

  private void send(PipelinedOperation<?> operation) {
    boolean handedOver = false;
    try {
      Endpoint endpoint = engine.choose(Optional.of(operation.key()), operation.endpoint());
      operation.begin(endpoint);
      PipelineStream stream = stream(endpoint);
      handedOver = true;
      while (!stream.send(operation)) {
        // The stream has ended but has not notified the pipeline yet.
        streams.remove(endpoint, stream);
        stream = stream(endpoint);
      }
    } catch (RuntimeException e) {
      Endpoint last = operation.endpoint();
      operation.giveUp(AttemptFailure.ofThrown(e, handedOver, last == null ? "" : last.address()));
    }
  }

  private PipelineStream stream(Endpoint endpoint) {
    return streams.computeIfAbsent(
        endpoint,
        target -> PipelineStream.open(target, engine.pool().monitor(), engine.executor(), owner));
  }

  private void sweep() {
    long now = System.nanoTime();
    for (PipelinedOperation<?> operation : inFlight) {
      if (operation.isOver(now)) {
        // Use the executor so that the caller's callbacks can't block the timer.
        engine.execute(operation::expire);
      }
    }
  }

  /** Handles events from the streams. */
  private final class StreamOwner implements PipelineStream.Owner {
    @Override
    public void ended(PipelineStream stream) {
      streams.remove(stream.endpoint(), stream);
    }

    @Override
    public void failed(PipelinedOperation<?> operation, AttemptFailure failure) {
      sendAgain(operation, operation.failed(failure), failure);
    }

    @Override
    public void interrupted(PipelinedOperation<?> operation, AttemptFailure end) {
      sendAgain(operation, operation.streamEnded(end), end.ofStream());
    }

    private void sendAgain(
        PipelinedOperation<?> operation, Optional<Duration> wait, AttemptFailure failure) {
      if (wait.isPresent() && !engine.later(wait.get(), Context.ROOT, () -> send(operation))) {
        operation.giveUp(failure);
      }
    }
  }
}
