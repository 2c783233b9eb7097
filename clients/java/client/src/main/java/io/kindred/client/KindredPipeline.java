package io.kindred.client;

import com.google.protobuf.Message;
import io.grpc.MethodDescriptor;
import io.kindred.v1.KeyValueServiceGrpc;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Semaphore;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;

/**
 * Multiplexes many operations over one stream per node, for the highest throughput. Responses
 * arrive in any order.
 *
 * <p>Operations that are submitted while the stream is busy are batched into one message. The
 * number of operations in flight is limited, and further calls block until one completes. An
 * operation can be at most 3 MiB, so use the client directly for larger values. If a stream ends,
 * pending operations are retried on another stream, and writes keep their request IDs. If a node
 * stops responding, its reads move to another node, but its writes wait for their timeout.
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

  private final Engine engine;
  private final ReadOptions defaultRead;
  private final WriteOptions defaultWrite;
  private final int inFlightMax;
  private final Semaphore permits;
  private final Map<Endpoint, PipelineStream> streams = new ConcurrentHashMap<>();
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
        KeyValueServiceGrpc.getGetMethod(),
        Requests.get(key, options),
        UnaryOperator.identity(),
        key,
        () -> engine.newRead(key, options),
        response -> {
          engine.observe(key, response.getReport().getTopologyEpoch());
          return Responses.get(response);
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
        KeyValueServiceGrpc.getPutMethod(),
        Requests.put(key, value, options, write),
        Requests::asRetry,
        key,
        () -> engine.newWrite(key, write),
        response -> {
          engine.observe(key, response.getReport().getTopologyEpoch());
          return Responses.put(response);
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
        KeyValueServiceGrpc.getDeleteMethod(),
        Requests.delete(key, options, write),
        Requests::asRetry,
        key,
        () -> engine.newWrite(key, write),
        response -> {
          engine.observe(key, response.getReport().getTopologyEpoch());
          return Responses.delete(response);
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
        KeyValueServiceGrpc.getTouchMethod(),
        Requests.touch(key, expiry, options, write),
        Requests::asRetry,
        key,
        () -> engine.newWrite(key, write),
        Responses::touch);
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
    streams.values().forEach(PipelineStream::retire);
  }

  private <Q extends Message, R, T> CompletableFuture<T> submit(
      MethodDescriptor<Q, R> method,
      Q request,
      UnaryOperator<Q> asRetry,
      Key key,
      Supplier<Attempts> newAttempts,
      Function<R, T> decode) {
    Trace trace = engine.trace();
    acquire(newAttempts);
    CompletableFuture<T> result = new PermitHolder<>();
    Attempts attempts = newAttempts.get();
    int bytes = request.getSerializedSize() + trace.bytes();
    if (bytes > OPERATION_BYTES_MAX) {
      // Don't send an oversized operation. The server would close the stream, which would fail
      // every other operation on that stream.
      String problem =
          "a pipelined operation must be at most " + OPERATION_BYTES_MAX + " bytes, got " + bytes;
      result.completeExceptionally(attempts.finallyFailed(AttemptFailure.ofTooLarge(problem)));
      return result;
    }
    return new UnaryOperation<>(
            engine, method, request, asRetry, Optional.of(key), attempts, decode)
        .startIn(this::stream, trace, result);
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

  /** Returns the stream to an endpoint, and opens one if necessary. */
  private PipelineStream stream(Endpoint endpoint) {
    PipelineStream current = streams.get(endpoint);
    if (current != null && !current.isRetired()) {
      return current;
    }
    return streams.compute(
        endpoint,
        (target, last) ->
            last == null || last.isRetired() ? PipelineStream.open(engine, target) : last);
  }

  /**
   * The future of an operation. It frees the operation's permit before the caller's callbacks run,
   * because they may submit another operation.
   */
  private final class PermitHolder<T> extends CompletableFuture<T> {
    private final AtomicBoolean released = new AtomicBoolean();

    PermitHolder() {
      // `completeAsync` and `obtrudeValue` bypass the methods below.
      whenComplete((value, error) -> release());
    }

    @Override
    public boolean complete(T value) {
      release();
      return super.complete(value);
    }

    @Override
    public boolean completeExceptionally(Throwable error) {
      release();
      return super.completeExceptionally(error);
    }

    @Override
    public boolean cancel(boolean mayInterruptIfRunning) {
      release();
      return super.cancel(mayInterruptIfRunning);
    }

    private void release() {
      if (released.compareAndSet(false, true)) {
        permits.release();
      }
    }
  }
}
