package io.kindred.client;

import io.kindred.v1.GetWriteOutcomeRequest;
import io.kindred.v1.KeyValueServiceGrpc;
import io.kindred.v1.PutRequest;
import io.kindred.v1.TransactGetRequest;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.stream.IntStream;

/**
 * An asynchronous Kindred client whose operations return futures.
 *
 * <p>A future fails with a {@link KindredException}. Canceling a future cancels the RPC, but a
 * write that was already sent may still be applied. Operations also inherit cancellation and the
 * deadline from the {@link io.grpc.Context} in which they start.
 *
 * <p>Futures complete on the client's executor, so dependent stages should not block. For blocking
 * work, use the {@code Async} methods of {@link CompletableFuture} with your own executor.
 *
 * <p>Create instances with {@link KindredClient#builder()}. They are thread-safe.
 */
public final class KindredAsyncClient extends AsyncEarlierStates implements AutoCloseable {

  private final Engine engine;
  private final ReadOptions defaultRead;
  private final WriteOptions defaultWrite;
  private final Map<String, Resolver> resolvers;

  KindredAsyncClient(
      Engine engine,
      ReadOptions defaultRead,
      WriteOptions defaultWrite,
      Map<String, Resolver> resolvers) {
    this.engine = engine;
    this.defaultRead = defaultRead.asInherited();
    this.defaultWrite = defaultWrite.asInherited();
    this.resolvers = Map.copyOf(resolvers);
  }

  /**
   * Returns a blocking view of this client.
   *
   * @return a client that shares this client's connections; closing either closes both
   */
  public KindredClient blocking() {
    return new KindredClient(this);
  }

  @Override
  Engine engine() {
    return engine;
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
   * @param options the options to use instead of the client's defaults
   * @return the key's state
   */
  public CompletableFuture<GetResult> get(Key key, ReadOptions options) {
    return engine.read(
        KeyValueServiceGrpc.getGetMethod(),
        Requests.get(key, options),
        key,
        options,
        response -> {
          engine.observe(key, response.getReport().getTopologyEpoch());
          if (!response.getReport().getRegion().isEmpty()) {
            engine.pool().regions().seen();
          }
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
   * @param superseded the versions to replace: a context from an earlier response, or a blind write
   *     mode
   * @return the write's dot and the context for the next write
   */
  public CompletableFuture<WriteResult> put(Key key, Value value, Causality superseded) {
    return put(key, value, PutOptions.replacing(superseded));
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
    return put(key, value, options, null);
  }

  /** Unless {@code extra} is null, its fields are added to the request. */
  CompletableFuture<WriteResult> put(Key key, Value value, PutOptions options, PutRequest extra) {
    WriteOptions write = options.write().orElse(defaultWrite).identified();
    var request = Requests.put(key, value, options, write);
    return engine.write(
        KeyValueServiceGrpc.getPutMethod(),
        extra == null ? request : request.toBuilder().mergeFrom(extra).build(),
        Requests::asRetry,
        key,
        engine.newWrite(key, write),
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
   * @param superseded the versions to delete: a context from an earlier response, or a blind write
   *     mode
   * @return the deletion's dot and the context for the next write
   */
  public CompletableFuture<WriteResult> delete(Key key, Causality superseded) {
    return delete(key, DeleteOptions.replacing(superseded));
  }

  /**
   * Deletes a key. A concurrently written value survives the delete.
   *
   * @param key the key
   * @param options the context or blind write mode, and the write options
   * @return the deletion's dot and the context for the next write
   */
  public CompletableFuture<WriteResult> delete(Key key, DeleteOptions options) {
    WriteOptions write = options.write().orElse(defaultWrite).identified();
    return engine.write(
        KeyValueServiceGrpc.getDeleteMethod(),
        Requests.delete(key, options, write),
        Requests::asRetry,
        key,
        engine.newWrite(key, write),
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
   * @param key the key; if it has siblings, the touch fails with {@link ErrorReason#CONFLICT}
   * @param expiry a TTL, an absolute time, or no expiration
   * @param options the context and write options
   * @return whether the key had a value
   */
  public CompletableFuture<TouchResult> touch(Key key, Expiry expiry, TouchOptions options) {
    WriteOptions write = options.write().orElse(defaultWrite).identified();
    return engine.write(
        KeyValueServiceGrpc.getTouchMethod(),
        Requests.touch(key, expiry, options, write),
        Requests::asRetry,
        key,
        engine.newWrite(key, write),
        Responses::touch);
  }

  /**
   * Checks whether a write was applied, for example after its response was lost.
   *
   * @param key the key that was written
   * @param requestId the write's request ID, such as {@link KindredException#requestId()}
   * @return whether the replicas have seen the write
   */
  public CompletableFuture<WriteState> writeOutcome(Key key, RequestId requestId) {
    return writeOutcome(key, requestId, defaultRead);
  }

  /**
   * Checks whether a write was applied, for example after its response was lost.
   *
   * @param key the key that was written
   * @param requestId the write's request ID
   * @param options the read options, of which only the consistency level or replica count is used
   * @return whether the replicas have seen the write
   */
  public CompletableFuture<WriteState> writeOutcome(
      Key key, RequestId requestId, ReadOptions options) {
    return engine.read(
        KeyValueServiceGrpc.getGetWriteOutcomeMethod(),
        GetWriteOutcomeRequest.newBuilder()
            .setKey(Requests.key(key))
            .setRequestId(requestId.toByteString())
            .setOptions(Requests.read(options))
            .build(),
        key,
        options,
        Responses::writeState);
  }

  /**
   * Reads multiple keys with the client's default options.
   *
   * @param keys at most 1,000 keys
   * @return one item per key, in request order
   */
  public CompletableFuture<List<BatchItem<GetResult>>> batchGet(List<Key> keys) {
    return batchGet(keys, defaultRead);
  }

  /**
   * Reads multiple keys.
   *
   * @param keys at most 1,000 keys
   * @param options the read options; a minimum context is not allowed because contexts are per key
   * @return one item per key, in request order
   */
  public CompletableFuture<List<BatchItem<GetResult>>> batchGet(
      List<Key> keys, ReadOptions options) {
    Collected<GetResult> items = new Collected<>();
    return items.with(batchGet(keys, options, items));
  }

  /**
   * Reads multiple keys and reports each result as it arrives.
   *
   * @param keys at most 1,000 keys
   * @param options the read options; a minimum context is not allowed because contexts are per key
   * @param onItem called once per key, in any order, by one thread at a time
   * @return a future that completes after the last item, or fails if the whole batch is rejected
   */
  public CompletableFuture<Void> batchGet(
      List<Key> keys, ReadOptions options, Consumer<? super BatchItem<GetResult>> onItem) {
    return Batches.get(engine, keys, options, onItem);
  }

  /**
   * Writes multiple keys with the client's default options.
   *
   * @param mutations at most 1,000 mutations and 4 MiB in total, applied independently and in any
   *     order
   * @return one item per mutation, in request order
   */
  public CompletableFuture<List<BatchItem<WriteResult>>> batchWrite(List<Mutation> mutations) {
    return batchWrite(mutations, defaultWrite);
  }

  /**
   * Writes multiple keys.
   *
   * @param mutations at most 1,000 mutations and 4 MiB in total, applied independently and in any
   *     order
   * @param options the defaults for mutations without write options; a request ID set here
   *     identifies the whole batch
   * @return one item per mutation, in request order
   */
  public CompletableFuture<List<BatchItem<WriteResult>>> batchWrite(
      List<Mutation> mutations, WriteOptions options) {
    Collected<WriteResult> items = new Collected<>();
    return items.with(batchWrite(mutations, options, items));
  }

  /**
   * Writes multiple keys and reports each result as it arrives.
   *
   * @param mutations at most 1,000 mutations and 4 MiB in total, applied independently and in any
   *     order
   * @param options the defaults for mutations without write options; a request ID set here
   *     identifies the whole batch
   * @param onItem called once per mutation, in any order, by one thread at a time
   * @return a future that completes after the last item, or fails if the whole batch is rejected
   */
  public CompletableFuture<Void> batchWrite(
      List<Mutation> mutations,
      WriteOptions options,
      Consumer<? super BatchItem<WriteResult>> onItem) {
    return Batches.write(engine, mutations, options, onItem);
  }

  /**
   * Prepares a write that is applied only if a condition holds. Requires a linearizable bucket.
   *
   * @param condition the condition; with {@link Condition#absent()}, only one concurrent put
   *     succeeds
   * @return an object with conditional put and delete methods
   */
  public AsyncConditionalWrites when(Condition condition) {
    return new AsyncConditionalWrites(engine, condition);
  }

  /**
   * Starts building a transaction, which changes several keys of a linearizable bucket atomically.
   *
   * @return an empty transaction
   */
  public Transaction<Key, Value> transaction() {
    return new Transaction<>(engine, key -> key, value -> value);
  }

  /**
   * Reads several keys as they were at a single instant.
   *
   * @param keys 1 to 100 keys of one linearizable bucket
   * @return one element per key, in the same order
   */
  public CompletableFuture<List<KeyState>> getTogether(List<Key> keys) {
    List<io.kindred.v1.Key> named = keys.stream().map(Requests::key).toList();
    return engine.read(
        KeyValueServiceGrpc.getTransactGetMethod(),
        TransactGetRequest.newBuilder().addAllKeys(named).build(),
        Optional.empty(),
        response ->
            IntStream.range(0, named.size())
                .mapToObj(at -> KeyState.of(named.get(at), response.getResults(at)))
                .toList());
  }

  /**
   * Returns a distributed lock that is backed by a key in a linearizable bucket.
   *
   * @param key the lock's key
   * @return the lock, which you must then {@linkplain KindredLock#acquireAsync() acquire}
   */
  public KindredLock lock(Key key) {
    return new KindredLock(this, engine, key);
  }

  /**
   * Reads a key, resolves any siblings, applies a function and writes the result.
   *
   * @param key the key
   * @param step computes the new value; called again only if the previous result was not stored
   * @return the key's state after the update
   */
  public CompletableFuture<UpdateResult> update(Key key, Update.Step step) {
    return update(key, step, UpdateOptions.DEFAULT);
  }

  /**
   * Reads a key, resolves any siblings, applies a function and writes the result. If there is a
   * resolver, the update also resolves any siblings that concurrent writes create.
   *
   * @param key the key
   * @param step computes the new value; called again only if the previous result was not stored
   * @param options the read, resolver and write options
   * @return the key's state after the update; fails with a {@link ConflictException} if there are
   *     siblings but no resolver, or if the update keeps losing races to other clients
   */
  public CompletableFuture<UpdateResult> update(Key key, Update.Step step, UpdateOptions options) {
    return update(key, step, options, Optional.empty());
  }

  CompletableFuture<UpdateResult> update(
      Key key, Update.Step step, UpdateOptions options, Optional<CausalContext> seen) {
    Optional<Resolver> resolver = options.resolver().or(() -> resolver(key));
    return new UpdateOperation(this, engine, key, step, options, resolver, seen).start();
  }

  /**
   * Returns a CRDT counter, which needs no prior read and never creates siblings. Reuse the object,
   * because it combines concurrent additions into one request.
   *
   * @param bucket the bucket
   * @param key the key, which is encoded as UTF-8
   * @return the counter
   */
  public AsyncCounter counter(String bucket, String key) {
    return dataTypes(Key.of(bucket, key), DataTypeOptions.DEFAULT).counter();
  }

  /**
   * Returns a CRDT set of strings.
   *
   * @param bucket the bucket
   * @param key the key, which is encoded as UTF-8
   * @return the set
   */
  public AsyncSharedSet set(String bucket, String key) {
    return dataTypes(Key.of(bucket, key), DataTypeOptions.DEFAULT).set();
  }

  /**
   * Returns a CRDT flag.
   *
   * @param bucket the bucket
   * @param key the key, which is encoded as UTF-8
   * @return the flag
   */
  public AsyncFlag flag(String bucket, String key) {
    return dataTypes(Key.of(bucket, key), DataTypeOptions.DEFAULT).flag();
  }

  /**
   * Returns a last-write-wins register.
   *
   * @param bucket the bucket
   * @param key the key, which is encoded as UTF-8
   * @return the register
   */
  public AsyncRegister register(String bucket, String key) {
    return dataTypes(Key.of(bucket, key), DataTypeOptions.DEFAULT).register();
  }

  /**
   * Returns a max register, which keeps the largest number written to it.
   *
   * @param bucket the bucket
   * @param key the key, which is encoded as UTF-8
   * @return the max register
   */
  public AsyncExtremum maximum(String bucket, String key) {
    return dataTypes(Key.of(bucket, key), DataTypeOptions.DEFAULT).maximum();
  }

  /**
   * Returns a min register, which keeps the smallest number written to it.
   *
   * @param bucket the bucket
   * @param key the key, which is encoded as UTF-8
   * @return the min register
   */
  public AsyncExtremum minimum(String bucket, String key) {
    return dataTypes(Key.of(bucket, key), DataTypeOptions.DEFAULT).minimum();
  }

  /**
   * Returns the CRDT API for a key, with custom options.
   *
   * @param key the key
   * @param options the field path and the read and write options
   * @return a factory for counters, sets and the other data types
   */
  public AsyncDataTypes dataTypes(Key key, DataTypeOptions options) {
    return new AsyncDataTypes(engine, key, options, defaultRead, defaultWrite);
  }

  /**
   * Starts a session, which provides read-your-writes and monotonic reads at any consistency level.
   *
   * @return a session that tracks up to 10,000 keys
   */
  public KindredAsyncSession session() {
    return new KindredAsyncSession(this, KindredAsyncSession.DEFAULT_KEYS_MAX);
  }

  /**
   * Starts a session, which provides read-your-writes and monotonic reads at any consistency level.
   *
   * @param keysMax the maximum number of keys to track
   * @return the session
   */
  public KindredAsyncSession session(int keysMax) {
    return new KindredAsyncSession(this, keysMax);
  }

  /**
   * Opens a pipeline, which is the fastest way to run many operations.
   *
   * @return a pipeline that allows 1,024 operations in flight
   */
  public KindredPipeline pipeline() {
    return pipeline(KindredPipeline.DEFAULT_IN_FLIGHT_MAX);
  }

  /**
   * Opens a pipeline, which is the fastest way to run many operations.
   *
   * @param inFlightMax the maximum number of operations in flight; further calls block
   * @return the pipeline
   */
  public KindredPipeline pipeline(int inFlightMax) {
    return new KindredPipeline(engine, defaultRead, defaultWrite, inFlightMax);
  }

  /**
   * Computes a key's location from the placement table that direct routing uses.
   *
   * @param key the key, which doesn't have to exist
   * @return the key's ring position and replicas
   */
  public CompletableFuture<KeyLocation> locate(Key key) {
    return engine.routing().placement(key.place().bucket()).thenApply(table -> table.locate(key));
  }

  /** Returns the resolver that is registered for a key's bucket. */
  Optional<Resolver> resolver(Key key) {
    return Optional.ofNullable(resolvers.get(key.place().bucket()));
  }

  @Override
  ReadOptions defaultRead() {
    return defaultRead;
  }

  @Override
  WriteOptions defaultWrite() {
    return defaultWrite;
  }

  /**
   * Returns the region that the client is using, which local consistency levels refer to. It
   * changes after a failover.
   *
   * @return the region, or empty if the client was built without one
   */
  public Optional<String> region() {
    return engine.pool().regions().current();
  }

  /**
   * Reports why the client uses only the endpoints that you listed. This sends no request.
   *
   * @return the reason, or empty if discovery works or the client hasn't tried it yet
   */
  public Optional<String> discoveryProblem() {
    return engine.routing().discoveryProblem(System.nanoTime());
  }

  /** Closes all connections. In-flight operations fail, so close pipelines first. */
  @Override
  public void close() {
    engine.close();
  }

  /** Collects the items of a batch. */
  private static final class Collected<T> implements Consumer<BatchItem<T>> {
    private final List<BatchItem<T>> items = Collections.synchronizedList(new ArrayList<>());

    @Override
    public void accept(BatchItem<T> item) {
      items.add(item);
    }

    /**
     * Returns the items in order once the batch completes. Canceling the result cancels the batch.
     */
    CompletableFuture<List<BatchItem<T>>> with(CompletableFuture<Void> batch) {
      CompletableFuture<List<BatchItem<T>>> all =
          batch.thenApply(
              done -> items.stream().sorted(Comparator.comparingInt(BatchItem::index)).toList());
      all.whenComplete(
          (list, error) -> {
            if (all.isCancelled()) {
              batch.cancel(true);
            }
          });
      return all;
    }
  }
}
