package io.kindred.client;

import io.kindred.v1.Change;
import io.kindred.v1.CounterBound;
import io.kindred.v1.KeyValueServiceGrpc;
import io.kindred.v1.TransactRequest;
import io.kindred.v1.TransactResponse;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/**
 * Checks and changes up to 100 keys of one linearizable bucket atomically.
 *
 * <pre>{@code
 * client.transaction().checkAtLeast(ann, 30).add(ann, -30).add(ben, 30).commit().applied();
 * }</pre>
 *
 * <p>The checks see the keys as they were before any of the writes, and each key can be written
 * once. Nothing is sent until you commit. This class is not thread-safe.
 *
 * @param <K> the key type
 * @param <V> the value type
 */
public final class Transaction<K, V> {

  private final Engine engine;
  private final Function<K, Key> keyOf;
  private final Function<V, Value> encode;
  private final TransactRequest.Builder request = TransactRequest.newBuilder();
  private WriteOptions options = AsyncConditionalWrites.EXACT;

  /** The key whose leader gets the transaction, or null. */
  private Key firstWritten;

  private Optional<HeldLock> lock = Optional.empty();

  /** True from {@link #attachTo} until the next commit. A later commit may use another lock. */
  private boolean isNewlyAttached;

  Transaction(Engine engine, Function<K, Key> keyOf, Function<V, Value> encode) {
    this.engine = engine;
    this.keyOf = keyOf;
    this.encode = encode;
  }

  /**
   * Requires that a key meets a condition.
   *
   * @param key the key
   * @param condition the condition
   * @return this transaction
   */
  public Transaction<K, V> check(K key, Condition condition) {
    request.addChecksBuilder().setKey(key(key)).setCondition(Requests.condition(condition));
    return this;
  }

  /**
   * Requires that a counter has reached a number. A missing counter counts as zero.
   *
   * @param key the key
   * @param number the lowest value that passes the check
   * @param path the counter's field in a map, or nothing for the key's top-level value
   * @return this transaction
   */
  public Transaction<K, V> checkAtLeast(K key, long number, String... path) {
    CounterBound.Builder bound = bound(number, path);
    request.addChecksBuilder().setKey(key(key)).setAtLeast(bound);
    return this;
  }

  /**
   * Requires that a counter doesn't exceed a number. A missing counter counts as zero.
   *
   * @param key the key
   * @param number the highest value that passes the check
   * @param path the counter's field in a map, or nothing for the key's top-level value
   * @return this transaction
   */
  public Transaction<K, V> checkAtMost(K key, long number, String... path) {
    CounterBound.Builder bound = bound(number, path);
    request.addChecksBuilder().setKey(key(key)).setAtMost(bound);
    return this;
  }

  private static CounterBound.Builder bound(long number, String... path) {
    return CounterBound.newBuilder().addAllPath(Utf8.path(List.of(path))).setValue(number);
  }

  /**
   * Stores a value.
   *
   * @param key the key
   * @param value the value to store
   * @return this transaction
   */
  public Transaction<K, V> put(K key, V value) {
    return put(key, value, PutOptions.DEFAULT);
  }

  /**
   * Stores a value that expires.
   *
   * @param key the key
   * @param value the value to store
   * @param expiry a TTL, an absolute time, or {@link Expiry#keep()}
   * @return this transaction
   */
  public Transaction<K, V> put(K key, V value, Expiry expiry) {
    return put(key, value, PutOptions.DEFAULT.withExpiry(expiry));
  }

  private Transaction<K, V> put(K key, V value, PutOptions put) {
    var message = Requests.put(written(key), encode.apply(value), put, options);
    request.addMutationsBuilder().setPut(message.toBuilder().clearOptions());
    return this;
  }

  /**
   * Deletes a key.
   *
   * @param key the key
   * @return this transaction
   */
  public Transaction<K, V> delete(K key) {
    request.addMutationsBuilder().getDeleteBuilder().setKey(Requests.key(written(key)));
    return this;
  }

  /**
   * Adds to a counter.
   *
   * @param key the key
   * @param amount the amount, which can be negative
   * @param path the counter's field in a map, or nothing for the key's top-level value
   * @return this transaction
   */
  public Transaction<K, V> add(K key, long amount, String... path) {
    return add(key, amount, Optional.empty(), path);
  }

  /**
   * Adds to a counter, which expires if this addition creates it.
   *
   * @param key the key
   * @param amount the amount, which can be negative
   * @param ttl the time until a new key expires; an existing key keeps its expiration time
   * @param path the counter's field in a map, or nothing for the key's top-level value
   * @return this transaction
   */
  public Transaction<K, V> add(K key, long amount, Duration ttl, String... path) {
    return add(key, amount, Optional.of(ttl), path);
  }

  private Transaction<K, V> add(K key, long amount, Optional<Duration> ttl, String... path) {
    Change.Builder change =
        Change.newBuilder().addAllPath(Utf8.path(List.of(path))).setCount(amount);
    var message = Requests.update(written(key), change, ttl, options);
    request.addMutationsBuilder().setUpdate(message.toBuilder().clearOptions());
    return this;
  }

  /**
   * Requires that a lock is still held, and attaches every put to it. See {@link HeldLock#put}.
   *
   * @param held a lock in the same bucket
   * @return this transaction
   * @throws IllegalStateException if the next commit already has another lock
   */
  public Transaction<K, V> attachTo(HeldLock held) {
    if (isNewlyAttached && !lock.equals(Optional.of(held))) {
      throw new IllegalStateException(
          "the transaction is already attached to a lock; to require another one, check that its"
              + " key's revision equals its token");
    }
    lock = Optional.of(held);
    isNewlyAttached = true;
    return this;
  }

  /**
   * Sets the request ID. If the outcome of a commit is unknown, pass {@link
   * KindredException#requestId()} and commit again within 10 minutes.
   *
   * @param id an ID that is unique to this transaction and the same for all of its retries
   * @return this transaction
   */
  public Transaction<K, V> named(RequestId id) {
    options = options.toBuilder().requestId(id).build();
    return this;
  }

  /**
   * Runs the transaction. A failed check does not cause an exception.
   *
   * @return whether the transaction was applied
   * @throws KindredException if the operation fails
   */
  public TransactionResult commit() {
    return Blocking.call(this::commitAsync);
  }

  /**
   * Runs the transaction asynchronously. See {@link #commit()}.
   *
   * @return whether the transaction was applied
   */
  public CompletableFuture<TransactionResult> commitAsync() {
    return send(TransactionResult::of);
  }

  /**
   * Like {@link #commit()}, but also returns the new count of each counter that the transaction
   * changed. The counts leave out the keys that you may not read.
   *
   * @return the result, and the counts in order
   */
  public Returned<TransactionResult, List<NewCount>> commitWithCounts() {
    return Blocking.call(this::commitWithCountsAsync);
  }

  /**
   * Runs the transaction asynchronously. See {@link #commitWithCounts()}.
   *
   * @return the result, and the counts in order
   */
  public CompletableFuture<Returned<TransactionResult, List<NewCount>>> commitWithCountsAsync() {
    List<io.kindred.v1.Mutation> mutations = request.build().getMutationsList();
    Function<io.kindred.v1.NewCount, NewCount> named =
        count ->
            new NewCount(
                Responses.key(mutations.get(count.getMutation()).getUpdate().getKey()),
                List.copyOf(count.getPathList()),
                count.getValue());
    return send(
        response ->
            new Returned<>(
                TransactionResult.of(response),
                response.getCountsList().stream().map(named).toList()));
  }

  private <T> CompletableFuture<T> send(Function<TransactResponse, T> decode) {
    isNewlyAttached = false;
    RequestId id = options.requestId().orElseGet(RequestId::forTransaction);
    lock.ifPresent(held -> request.setLease(held.leaseFor(request.getMutationsList())));
    request.setOptions(Requests.write(options));
    if (options.requestId().isEmpty()) {
      request.getOptionsBuilder().setRequestId(id.toByteString()).setRequestIdGenerated(true);
    }
    boolean isResent = options.requestId().isPresent() && request.getMutationsCount() > 0;
    return new UnaryOperation<>(
            engine,
            KeyValueServiceGrpc.getTransactMethod(),
            request.build(),
            Requests::asRetry,
            Optional.ofNullable(firstWritten),
            engine.newWrite(id).resent(isResent),
            decode)
        .start();
  }

  private Key written(K key) {
    Key named = keyOf.apply(key);
    if (firstWritten == null) {
      firstWritten = named;
    }
    return named;
  }

  private io.kindred.v1.Key key(K key) {
    return Requests.key(keyOf.apply(key));
  }
}
