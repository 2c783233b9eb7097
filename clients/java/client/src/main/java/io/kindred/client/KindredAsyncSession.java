package io.kindred.client;

import io.grpc.Context;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;

/**
 * A session that provides read-your-writes and monotonic reads for each key, at any consistency
 * level and through any node. Each write replaces the versions that the session has seen.
 * Operations on the same key run in the order in which they were submitted.
 *
 * <p>A session caches the contexts of its most recently used keys. It treats an evicted key like
 * one that it has never seen: a read may be stale, and a write is blind.
 *
 * <p>This class is thread-safe.
 */
public final class KindredAsyncSession {

  static final int DEFAULT_KEYS_MAX = 10_000;

  private final KindredAsyncClient client;
  private final Map<Key, CausalContext> contexts;

  /**
   * The most recently submitted operation on each key. Keys with no pending operations are omitted.
   */
  private final Map<Key, CompletableFuture<?>> tails = new HashMap<>();

  KindredAsyncSession(KindredAsyncClient client, int keysMax) {
    if (keysMax < 1) {
      throw new IllegalArgumentException("keysMax must be at least 1, got " + keysMax);
    }
    this.client = client;
    this.contexts = new LeastRecentlyUsed(keysMax);
  }

  /**
   * Returns a blocking view of this session.
   *
   * @return a session that shares this session's contexts
   */
  public KindredSession blocking() {
    return new KindredSession(this);
  }

  /**
   * Reads a key.
   *
   * @param key the key
   * @return the key's state, which is never older than the state that the session has seen
   */
  public CompletableFuture<GetResult> get(Key key) {
    return get(key, client.defaultRead());
  }

  /**
   * Reads a key.
   *
   * @param key the key
   * @param options the read options; the session's context, if any, overrides the minimum context
   * @return the key's state, which is never older than the state that the session has seen
   */
  public CompletableFuture<GetResult> get(Key key, ReadOptions options) {
    return inOrder(
        key,
        seen ->
            client.get(
                key,
                seen.map(least -> options.toBuilder().minContext(least).build()).orElse(options)),
        GetResult::context);
  }

  /**
   * Stores a value, replacing the versions that the session has seen. The write is blind if the
   * session has not seen the key.
   *
   * @param key the key
   * @param value the value to store
   * @return the result of the write
   */
  public CompletableFuture<WriteResult> put(Key key, Value value) {
    return put(key, value, PutOptions.DEFAULT);
  }

  /**
   * Stores a value, replacing the versions that the session has seen. The write is blind if the
   * session has not seen the key.
   *
   * @param key the key
   * @param value the value to store
   * @param options the expiration and write options; must not set a context or a blind write mode
   * @return the result of the write
   */
  public CompletableFuture<WriteResult> put(Key key, Value value, PutOptions options) {
    rejectCausality(options.causality());
    return inOrder(
        key,
        seen -> client.put(key, value, seen.map(options::withCausality).orElse(options)),
        WriteResult::context);
  }

  /**
   * Deletes the versions that the session has seen. The delete is blind if the session has not seen
   * the key.
   *
   * @param key the key
   * @return the result of the delete
   */
  public CompletableFuture<WriteResult> delete(Key key) {
    return delete(key, DeleteOptions.DEFAULT);
  }

  /**
   * Deletes the versions that the session has seen. The delete is blind if the session has not seen
   * the key.
   *
   * @param key the key
   * @param options the write options; must not set a context or a blind write mode
   * @return the result of the delete
   */
  public CompletableFuture<WriteResult> delete(Key key, DeleteOptions options) {
    rejectCausality(options.causality());
    return inOrder(
        key,
        seen -> client.delete(key, seen.map(options::withCausality).orElse(options)),
        WriteResult::context);
  }

  /**
   * Updates a key like {@link KindredAsyncClient#update(Key, Update.Step)}.
   *
   * @param key the key
   * @param step computes the new value
   * @return the key's state after the update
   */
  public CompletableFuture<UpdateResult> update(Key key, Update.Step step) {
    return update(key, step, UpdateOptions.DEFAULT);
  }

  /**
   * Updates a key like {@link KindredAsyncClient#update(Key, Update.Step, UpdateOptions)}.
   *
   * @param key the key
   * @param step computes the new value
   * @param options the read, resolver and write options
   * @return the key's state after the update
   */
  public CompletableFuture<UpdateResult> update(Key key, Update.Step step, UpdateOptions options) {
    return inOrder(key, seen -> client.update(key, step, options, seen), UpdateResult::context);
  }

  private static void rejectCausality(Optional<Causality> causality) {
    if (causality.isPresent()) {
      throw new IllegalArgumentException("a session write must not set a causality");
    }
  }

  /** Runs an operation after earlier ones on the same key, and caches the resulting context. */
  private <T> CompletableFuture<T> inOrder(
      Key key,
      Function<Optional<CausalContext>, CompletableFuture<T>> operation,
      Function<T, CausalContext> context) {
    QueuedOperation<T> queued = new QueuedOperation<>(key, operation, context);
    CompletableFuture<?> before;
    synchronized (tails) {
      before = tails.put(key, queued.done);
    }
    if (before == null) {
      queued.run();
    } else {
      queued.runAfter(before);
    }
    return queued.result;
  }

  /** One queued operation of the session. */
  private final class QueuedOperation<T> {
    private final Key key;
    private final Function<Optional<CausalContext>, CompletableFuture<T>> operation;
    private final Function<T, CausalContext> context;
    private final Context caller = Context.current();

    private final AtomicBoolean begun = new AtomicBoolean();

    /** The future that is returned to the caller, who may cancel it. */
    private final CompletableFuture<T> result = new CompletableFuture<>();

    /**
     * Completes when the next operation on the key may start. Unlike {@link #result}, this future
     * doesn't complete early if the caller cancels.
     */
    private final CompletableFuture<Void> done = new CompletableFuture<>();

    QueuedOperation(
        Key key,
        Function<Optional<CausalContext>, CompletableFuture<T>> operation,
        Function<T, CausalContext> context) {
      this.key = key;
      this.operation = operation;
      this.context = context;
    }

    /**
     * Runs this operation after the previous one completes, or fails it if the caller's gRPC
     * context is canceled first.
     */
    void runAfter(CompletableFuture<?> before) {
      Context.CancellationListener ended = context -> context.run(this::giveUp);
      caller.addListener(ended, client.engine().executor());
      before.whenComplete(
          (value, error) -> {
            caller.removeListener(ended);
            caller.run(this::run);
          });
    }

    /**
     * Starts the operation without waiting for earlier operations. Its gRPC context is already
     * canceled, so it fails immediately without sending a request.
     */
    private void giveUp() {
      if (begun.compareAndSet(false, true)) {
        begin().whenComplete((value, error) -> result.completeExceptionally(error));
      }
    }

    private CompletableFuture<T> begin() {
      try {
        return operation.apply(remembered());
      } catch (RuntimeException e) {
        return CompletableFuture.failedFuture(e);
      }
    }

    void run() {
      if (result.isDone() || !begun.compareAndSet(false, true)) {
        end();
        return;
      }
      CompletableFuture<T> running = begin();
      result.whenComplete(
          (value, error) -> {
            if (result.isCancelled()) {
              running.cancel(true);
            }
          });
      running.whenComplete(
          (value, error) -> {
            if (error == null) {
              remember(context.apply(value));
            } else if (error instanceof ConflictException conflict && conflict.applied()) {
              // The write was applied despite the conflict, so later reads must see it.
              remember(conflict.context());
            }
            end();
            if (error == null) {
              result.complete(value);
            } else {
              result.completeExceptionally(error);
            }
          });
    }

    private Optional<CausalContext> remembered() {
      synchronized (contexts) {
        return Optional.ofNullable(contexts.get(key));
      }
    }

    private void remember(CausalContext seen) {
      synchronized (contexts) {
        contexts.put(key, seen);
      }
    }

    private void end() {
      synchronized (tails) {
        tails.remove(key, done);
      }
      done.complete(null);
    }
  }

  private static final class LeastRecentlyUsed extends LinkedHashMap<Key, CausalContext> {
    private static final long serialVersionUID = 1L;
    private final int keysMax;

    LeastRecentlyUsed(int keysMax) {
      super(16, 0.75f, true);
      this.keysMax = keysMax;
    }

    @Override
    protected boolean removeEldestEntry(Map.Entry<Key, CausalContext> eldest) {
      return size() > keysMax;
    }
  }
}
