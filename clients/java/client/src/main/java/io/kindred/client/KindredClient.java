package io.kindred.client;

import java.util.List;
import java.util.Optional;
import java.util.function.Consumer;

/**
 * A blocking client for a Kindred cluster.
 *
 * <pre>{@code
 * try (KindredClient client = KindredClient.connect("kindred://127.0.0.1:7400,127.0.0.1:7401")) {
 *   Key cart = Key.of("default", "cart");
 *   client.put(cart, Value.of("milk"));
 *   GetResult result = client.get(cart);
 * }
 * }</pre>
 *
 * <p>Operations throw a {@link KindredException}, which reports the write outcome. The client
 * retries transient failures automatically when that is safe. Interrupting a blocked thread cancels
 * its operation, which then fails with the code CANCELLED. The interrupt status is preserved.
 *
 * <p>This class is thread-safe. One client per cluster is enough.
 */
public final class KindredClient extends ClientQueries implements AutoCloseable {

  private final KindredAsyncClient async;

  KindredClient(KindredAsyncClient async) {
    this.async = async;
  }

  /**
   * Creates a client builder.
   *
   * @return a builder for blocking and asynchronous clients
   */
  public static KindredClientBuilder builder() {
    return new KindredClientBuilder();
  }

  /**
   * Creates a client with the default options and starts connecting.
   *
   * @param url the nodes, such as {@code kindred://a:7400,b:7400}; see {@link
   *     KindredClientBuilder#url}
   * @return the client, which the caller must close
   */
  public static KindredClient connect(String url) {
    return builder().url(url).build();
  }

  /**
   * Creates a client from the {@linkplain KindredClientBuilder#fromEnv() environment variables}
   * that the CLI reads.
   *
   * @return the client, which the caller must close
   */
  public static KindredClient fromEnv() {
    return builder().fromEnv().build();
  }

  /**
   * Returns a typed view of a bucket whose values are JSON.
   *
   * @param <T> the value type
   * @param name an existing bucket, or {@code bucket/group}
   * @param type a record or another class; for a generic type, pass a {@link ValueCodec} instead
   * @return the typed bucket
   */
  public <T> TypedBucket<T> bucket(String name, Class<T> type) {
    return bucket(name, ValueCodec.json(type));
  }

  /**
   * Returns a typed view of a bucket.
   *
   * @param <T> the value type
   * @param name an existing bucket, or {@code bucket/group}
   * @param codec converts the values
   * @return the typed bucket
   */
  public <T> TypedBucket<T> bucket(String name, ValueCodec<T> codec) {
    return new TypedBucket<>(this, name, codec, Optional.empty());
  }

  /**
   * Creates a bucket with the default settings unless it exists.
   *
   * @param name the bucket's name
   * @return true if this call is known to have created it; several racing calls can return true
   * @throws KindredException if the operation fails
   */
  public boolean ensureBucket(String name) {
    return ensureBucket(name, BucketSettings.DEFAULT);
  }

  /**
   * Creates a bucket unless it exists. Many processes can call this method concurrently. When it
   * returns, the bucket is usable through every reachable endpoint.
   *
   * @param name the bucket's name
   * @param settings the required settings
   * @return true if this call is known to have created it; several racing calls can return true
   * @throws KindredException with the code FAILED_PRECONDITION if the bucket exists with a
   *     different value for one of the settings
   */
  public boolean ensureBucket(String name, BucketSettings settings) {
    return new BucketCreation(async.engine(), name, settings).run();
  }

  /**
   * Returns an asynchronous view of this client.
   *
   * @return a client that shares this client's connections; closing either closes both
   */
  @Override
  public KindredAsyncClient async() {
    return async;
  }

  /**
   * Reads a key with the client's default options.
   *
   * @param key the key
   * @return the key's state
   * @throws KindredException if the operation fails
   */
  public GetResult get(Key key) {
    return Blocking.call(() -> async.get(key));
  }

  /**
   * Reads a key.
   *
   * @param key the key
   * @param options the options to use instead of the client's defaults
   * @return the key's state
   * @throws KindredException if the operation fails
   */
  public GetResult get(Key key, ReadOptions options) {
    return Blocking.call(() -> async.get(key, options));
  }

  /**
   * Stores a value without a context, using the bucket's blind write mode.
   *
   * @param key the key
   * @param value the value to store
   * @return the write's dot and the context for the next write
   * @throws KindredException if the operation fails
   */
  public WriteResult put(Key key, Value value) {
    return Blocking.call(() -> async.put(key, value));
  }

  /**
   * Stores a value.
   *
   * @param key the key
   * @param value the value to store
   * @param superseded the versions to replace: a context from an earlier response, or a blind write
   *     mode
   * @return the write's dot and the context for the next write
   * @throws KindredException if the operation fails
   */
  public WriteResult put(Key key, Value value, Causality superseded) {
    return Blocking.call(() -> async.put(key, value, superseded));
  }

  /**
   * Stores a value.
   *
   * @param key the key
   * @param value the value to store
   * @param options the context or blind write mode, the expiration, and the write options
   * @return the write's dot and the context for the next write
   * @throws KindredException if the operation fails
   */
  public WriteResult put(Key key, Value value, PutOptions options) {
    return Blocking.call(() -> async.put(key, value, options));
  }

  /**
   * Deletes a key without a context, using the bucket's blind write mode.
   *
   * @param key the key
   * @return the deletion's dot and the context for the next write
   * @throws KindredException if the operation fails
   */
  public WriteResult delete(Key key) {
    return Blocking.call(() -> async.delete(key));
  }

  /**
   * Deletes a key.
   *
   * @param key the key
   * @param superseded the versions to delete: a context from an earlier response, or a blind write
   *     mode
   * @return the deletion's dot and the context for the next write
   * @throws KindredException if the operation fails
   */
  public WriteResult delete(Key key, Causality superseded) {
    return Blocking.call(() -> async.delete(key, superseded));
  }

  /**
   * Deletes a key. A concurrently written value survives the delete.
   *
   * @param key the key
   * @param options the context or blind write mode, and the write options
   * @return the deletion's dot and the context for the next write
   * @throws KindredException if the operation fails
   */
  public WriteResult delete(Key key, DeleteOptions options) {
    return Blocking.call(() -> async.delete(key, options));
  }

  /**
   * Changes a key's expiration without changing its value.
   *
   * @param key the key
   * @param expiry a TTL, an absolute time, or no expiration
   * @return whether the key had a value
   * @throws KindredException if the operation fails
   */
  public TouchResult touch(Key key, Expiry expiry) {
    return Blocking.call(() -> async.touch(key, expiry));
  }

  /**
   * Changes a key's expiration without changing its value.
   *
   * @param key the key; if it has siblings, the touch fails with {@link ErrorReason#CONFLICT}
   * @param expiry a TTL, an absolute time, or no expiration
   * @param options the context and write options
   * @return whether the key had a value
   * @throws KindredException if the operation fails
   */
  public TouchResult touch(Key key, Expiry expiry, TouchOptions options) {
    return Blocking.call(() -> async.touch(key, expiry, options));
  }

  /**
   * Stores a value, and returns the state that it replaces.
   *
   * @param key the key
   * @param value the value to store
   * @param options the causality, expiration and write options
   * @return the result of the put, and the previous state
   */
  public Returned<WriteResult, GetResult> getAndPut(Key key, Value value, PutOptions options) {
    return Blocking.call(() -> async.getAndPut(key, value, options));
  }

  /**
   * Deletes a key, and reports what the delete found.
   *
   * @param key the key
   * @param options the causality and write options
   * @param flags whether to return the previous state, and whether to erase the history
   * @return the result
   */
  public DeleteResult remove(Key key, DeleteOptions options, DeleteFlag... flags) {
    return Blocking.call(() -> async.remove(key, options, flags));
  }

  /**
   * Changes a key's expiration, and returns its state.
   *
   * @param key the key
   * @param to a TTL, an absolute time, or {@link Expiry#never()}
   * @param options the context and write options
   * @return the result of the touch, and the state after it
   */
  public Returned<TouchResult, GetResult> getAndTouch(Key key, Expiry to, TouchOptions options) {
    return Blocking.call(() -> async.getAndTouch(key, to, options));
  }

  /**
   * Checks whether a write was applied, for example after its response was lost.
   *
   * @param key the key that was written
   * @param requestId the write's request ID, such as {@link KindredException#requestId()}
   * @return whether the replicas have seen the write
   * @throws KindredException if the operation fails
   */
  public WriteState writeOutcome(Key key, RequestId requestId) {
    return Blocking.call(() -> async.writeOutcome(key, requestId));
  }

  /**
   * Checks whether a write was applied, for example after its response was lost.
   *
   * @param key the key that was written
   * @param requestId the write's request ID
   * @param options the read options, of which only the consistency level or replica count is used
   * @return whether the replicas have seen the write
   * @throws KindredException if the operation fails
   */
  public WriteState writeOutcome(Key key, RequestId requestId, ReadOptions options) {
    return Blocking.call(() -> async.writeOutcome(key, requestId, options));
  }

  /**
   * Reads multiple keys with the client's default options.
   *
   * @param keys at most 1,000 keys
   * @return one item per key, in request order
   * @throws KindredException if the operation fails
   */
  public List<BatchItem<GetResult>> batchGet(List<Key> keys) {
    return Blocking.call(() -> async.batchGet(keys));
  }

  /**
   * Reads multiple keys.
   *
   * @param keys at most 1,000 keys
   * @param options the read options; a minimum context is not allowed because contexts are per key
   * @return one item per key, in request order
   * @throws KindredException if the operation fails
   */
  public List<BatchItem<GetResult>> batchGet(List<Key> keys, ReadOptions options) {
    return Blocking.call(() -> async.batchGet(keys, options));
  }

  /**
   * Reads multiple keys and reports each result as it arrives.
   *
   * @param keys at most 1,000 keys
   * @param options the read options; a minimum context is not allowed because contexts are per key
   * @param onItem called once per key, in any order, on the calling thread
   * @throws KindredException if the whole batch is rejected
   */
  public void batchGet(
      List<Key> keys, ReadOptions options, Consumer<? super BatchItem<GetResult>> onItem) {
    Blocking.callWithCallbacks(() -> async.batchGet(keys, options, Blocking.onCaller(onItem)));
  }

  /**
   * Writes multiple keys with the client's default options.
   *
   * @param mutations at most 1,000 mutations and 4 MiB, applied independently and in any order
   * @return one item per mutation, in request order
   * @throws KindredException if the operation fails
   */
  public List<BatchItem<WriteResult>> batchWrite(List<Mutation> mutations) {
    return Blocking.call(() -> async.batchWrite(mutations));
  }

  /**
   * Writes multiple keys.
   *
   * @param mutations at most 1,000 mutations and 4 MiB, applied independently and in any order
   * @param options the defaults for mutations without write options; a request ID set here
   *     identifies the whole batch
   * @return one item per mutation, in request order
   * @throws KindredException if the operation fails
   */
  public List<BatchItem<WriteResult>> batchWrite(List<Mutation> mutations, WriteOptions options) {
    return Blocking.call(() -> async.batchWrite(mutations, options));
  }

  /**
   * Writes multiple keys and reports each result as it arrives.
   *
   * @param mutations at most 1,000 mutations and 4 MiB, applied independently and in any order
   * @param options the defaults for mutations without write options; a request ID set here
   *     identifies the whole batch
   * @param onItem called once per mutation, in any order, on the calling thread
   * @throws KindredException if the whole batch is rejected
   */
  public void batchWrite(
      List<Mutation> mutations,
      WriteOptions options,
      Consumer<? super BatchItem<WriteResult>> onItem) {
    Blocking.callWithCallbacks(
        () -> async.batchWrite(mutations, options, Blocking.onCaller(onItem)));
  }

  /**
   * Writes multiple keys, and throws an exception if any write fails. Use this method instead of
   * {@link #batchWrite(List)} if you don't check each item.
   *
   * @param mutations at most 1,000 mutations and 4 MiB, applied independently and in any order
   * @return one result per mutation, in request order
   * @throws KindredException the error of the first failed mutation. Its outcome describes only
   *     that mutation, and the others may have been applied.
   */
  public List<WriteResult> writeAll(List<Mutation> mutations) {
    return batchWrite(mutations).stream().map(BatchItem::orThrow).toList();
  }

  /**
   * Prepares a write that is applied only if a condition holds. Requires a linearizable bucket.
   *
   * @param condition the condition; with {@link Condition#absent()}, only one concurrent put
   *     succeeds
   * @return an object with conditional put and delete methods
   */
  public ConditionalWrites when(Condition condition) {
    return new ConditionalWrites(async.when(condition));
  }

  /**
   * Starts building a transaction, which changes several keys of a linearizable bucket atomically.
   *
   * @return an empty transaction
   */
  public Transaction<Key, Value> transaction() {
    return async.transaction();
  }

  /**
   * Reads several keys as they were at a single instant.
   *
   * @param keys 1 to 100 keys of one linearizable bucket
   * @return one element per key, in the same order
   */
  public List<KeyState> getTogether(List<Key> keys) {
    return Blocking.call(() -> async.getTogether(keys));
  }

  /**
   * Returns a distributed lock that is backed by a key in a linearizable bucket.
   *
   * @param key the lock's key
   * @return the lock, which you must then {@linkplain KindredLock#acquire() acquire}
   */
  public KindredLock lock(Key key) {
    return async.lock(key);
  }

  /**
   * Reads a key, resolves any siblings, applies a function and writes the result.
   *
   * @param key the key
   * @param step computes the new value; called again only if the previous result was not stored
   * @return the key's state after the update
   * @throws KindredException if the operation fails
   */
  public UpdateResult update(Key key, Update.Step step) {
    return Blocking.callWithCallbacks(() -> async.update(key, step));
  }

  /**
   * Reads a key, resolves any siblings, applies a function and writes the result. If there is a
   * resolver, the update also resolves any siblings that concurrent writes create.
   *
   * @param key the key
   * @param step computes the new value; called again only if the previous result was not stored
   * @param options the read, resolver and write options
   * @return the key's state after the update
   * @throws ConflictException if there are siblings but no resolver, or if the update keeps losing
   *     races to other clients
   * @throws KindredException if the operation fails
   */
  public UpdateResult update(Key key, Update.Step step, UpdateOptions options) {
    return Blocking.callWithCallbacks(() -> async.update(key, step, options));
  }

  /**
   * Computes a key's location from the placement table that direct routing uses.
   *
   * @param key the key, which doesn't have to exist
   * @return the key's ring position and replicas
   * @throws KindredException if the operation fails
   */
  public KeyLocation locate(Key key) {
    return Blocking.call(() -> async.locate(key));
  }

  /**
   * Returns a CRDT counter, which needs no prior read and never creates siblings. Reuse the object,
   * because it combines concurrent additions into one request.
   *
   * @param bucket the bucket
   * @param key the key, which is encoded as UTF-8
   * @return the counter
   */
  public Counter counter(String bucket, String key) {
    return dataTypes(Key.of(bucket, key), DataTypeOptions.DEFAULT).counter();
  }

  /**
   * Returns a CRDT set of strings.
   *
   * @param bucket the bucket
   * @param key the key, which is encoded as UTF-8
   * @return the set
   */
  public SharedSet set(String bucket, String key) {
    return dataTypes(Key.of(bucket, key), DataTypeOptions.DEFAULT).set();
  }

  /**
   * Returns a CRDT flag.
   *
   * @param bucket the bucket
   * @param key the key, which is encoded as UTF-8
   * @return the flag
   */
  public Flag flag(String bucket, String key) {
    return dataTypes(Key.of(bucket, key), DataTypeOptions.DEFAULT).flag();
  }

  /**
   * Returns a last-write-wins register.
   *
   * @param bucket the bucket
   * @param key the key, which is encoded as UTF-8
   * @return the register
   */
  public Register register(String bucket, String key) {
    return dataTypes(Key.of(bucket, key), DataTypeOptions.DEFAULT).register();
  }

  /**
   * Returns a max register, which keeps the largest number written to it.
   *
   * @param bucket the bucket
   * @param key the key, which is encoded as UTF-8
   * @return the max register
   */
  public Extremum maximum(String bucket, String key) {
    return dataTypes(Key.of(bucket, key), DataTypeOptions.DEFAULT).maximum();
  }

  /**
   * Returns a min register, which keeps the smallest number written to it.
   *
   * @param bucket the bucket
   * @param key the key, which is encoded as UTF-8
   * @return the min register
   */
  public Extremum minimum(String bucket, String key) {
    return dataTypes(Key.of(bucket, key), DataTypeOptions.DEFAULT).minimum();
  }

  /**
   * Returns the CRDT API for a key, with custom options.
   *
   * @param key the key
   * @param options the field path and the read and write options
   * @return a factory for counters, sets and the other data types
   */
  public DataTypes dataTypes(Key key, DataTypeOptions options) {
    return new DataTypes(async.dataTypes(key, options));
  }

  /**
   * Starts a session, which provides read-your-writes and monotonic reads at any consistency level.
   *
   * @return a session that tracks up to 10,000 keys
   */
  public KindredSession session() {
    return async.session().blocking();
  }

  /**
   * Starts a session, which provides read-your-writes and monotonic reads at any consistency level.
   *
   * @param keysMax the maximum number of keys to track
   * @return the session
   */
  public KindredSession session(int keysMax) {
    return async.session(keysMax).blocking();
  }

  /**
   * Opens a pipeline, which is the fastest way to run many operations. Its methods return futures.
   *
   * @return a pipeline that allows 1,024 operations in flight
   */
  public KindredPipeline pipeline() {
    return async.pipeline();
  }

  /**
   * Opens a pipeline, which is the fastest way to run many operations. Its methods return futures.
   *
   * @param inFlightMax the maximum number of operations in flight; further calls block
   * @return the pipeline
   */
  public KindredPipeline pipeline(int inFlightMax) {
    return async.pipeline(inFlightMax);
  }

  /**
   * Returns the region that the client is using, which local consistency levels refer to. It
   * changes after a failover.
   *
   * @return the region, or empty if the client was built without one
   */
  public Optional<String> region() {
    return async.region();
  }

  /**
   * Reports why the client uses only the endpoints that you listed. This sends no request.
   *
   * @return the reason, or empty if discovery works or the client hasn't tried it yet
   */
  public Optional<String> discoveryProblem() {
    return async.discoveryProblem();
  }

  /** Closes all connections. In-flight operations fail, so close pipelines first. */
  @Override
  public void close() {
    async.close();
  }
}
