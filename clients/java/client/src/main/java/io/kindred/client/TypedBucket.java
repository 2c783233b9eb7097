package io.kindred.client;

import io.grpc.Status;
import java.time.Duration;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.Deque;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * A bucket with string keys and values of one type.
 *
 * <pre>{@code
 * TypedBucket<User> users = client.bucket("users", User.class);
 * users.put("ann", new User("Ann", 1), Duration.ofHours(1));
 * Optional<User> ann = users.get("ann");
 * }</pre>
 *
 * <p>Every read applies the resolver to siblings, without writing the result. If there are siblings
 * and no resolver, the read throws a {@link ConflictException}. A value that the codec rejects
 * causes a {@link DecodeException}, and any other failure a {@link KindredException}.
 *
 * <p>If the codec can encode null, a key can hold null. Methods that use an {@link Optional} then
 * pass an empty one, and {@link #has} tells such a key from an absent one.
 *
 * <p>This class is immutable and thread-safe.
 *
 * @param <T> the value type
 */
public final class TypedBucket<T> extends TypedRanges<T> {

  /** A batch must finish within one timeout, so it stays well below the server's 1,000 keys. */
  private static final int BATCH_KEYS_MAX = 250;

  private static final int BATCHES_IN_FLIGHT_MAX = 4;

  private static final PutOptions OVERWRITE = PutOptions.replacing(BlindWrite.OVERWRITE);

  /** Concurrent writes can create new siblings between a merge and the next touch. */
  private static final int TOUCHES_MAX = 3;

  /** The client's defaults, without the options that would hide siblings or data. */
  private final ReadOptions read;

  TypedBucket(
      KindredClient client, String name, ValueCodec<T> codec, Optional<TypedResolver<T>> resolver) {
    this(new TypedValues<>(client, name, codec, resolver), false);
  }

  private TypedBucket(TypedValues<T> values, boolean isUngrouped) {
    super(values, isUngrouped);
    this.read = client.async().defaultRead().withAllVersions();
  }

  /**
   * Sets the resolver. Default: the client's resolver for this bucket, if it has one.
   *
   * @param merge merges the values of siblings
   * @return a copy of this bucket with the new resolver
   */
  public TypedBucket<T> withResolver(TypedResolver<T> merge) {
    return new TypedBucket<>(
        new TypedValues<>(client, name(), codec(), Optional.of(merge)), isUngrouped);
  }

  /**
   * Leaves the keys in the bucket's groups out of listings, watches, mirrors, deletions and reverts
   * of all keys.
   *
   * @return a copy of this bucket with the new setting
   */
  public TypedBucket<T> ungrouped() {
    return new TypedBucket<>(values, true);
  }

  /**
   * Returns the name that this object was created with.
   *
   * @return the bucket's name, or {@code bucket/group}
   */
  public String name() {
    return values.name();
  }

  /**
   * Returns the codec.
   *
   * @return the codec that converts this bucket's values
   */
  public ValueCodec<T> codec() {
    return values.codec();
  }

  /**
   * Reads a key.
   *
   * @param key the key
   * @return the value, or empty if the key is absent
   */
  public Optional<T> get(String key) {
    return values.valueOf(key(key), client.get(key(key), read));
  }

  /**
   * Checks whether a key has a value, without decoding it.
   *
   * @param key the key
   * @return true if the key has a value or siblings
   */
  public boolean has(String key) {
    GetResult found = client.get(key(key), read.toBuilder().omitData(true).build());
    // Unlike a typed resolver, the client's resolver can pick a deletion.
    if (found instanceof GetResult.Conflict
        && values.resolver().isEmpty()
        && client.async().resolver(key(key)).isPresent()) {
      return values.storedOf(key(key), client.get(key(key), read)).isPresent();
    }
    return !(found instanceof GetResult.Absent);
  }

  /**
   * Reads any number of keys. If one of the reads fails, the whole call fails.
   *
   * @param keys the keys, which may repeat
   * @return one element per key, in the same order; empty for an absent key
   */
  public List<Optional<T>> getMany(List<String> keys) {
    List<Key> all = keys.stream().map(this::key).toList();
    List<Optional<T>> found = new ArrayList<>(all.size());
    Deque<CompletableFuture<List<BatchItem<GetResult>>>> inFlight = new ArrayDeque<>();
    int sent = 0;
    try {
      while (found.size() < all.size()) {
        while (sent < all.size() && inFlight.size() < BATCHES_IN_FLIGHT_MAX) {
          int end = Math.min(all.size(), sent + BATCH_KEYS_MAX);
          inFlight.add(client.async().batchGet(all.subList(sent, end), read));
          sent = end;
        }
        for (BatchItem<GetResult> item : Blocking.await(inFlight.element())) {
          found.add(values.valueOf(all.get(found.size()), item.orThrow()));
        }
        inFlight.remove();
      }
    } finally {
      inFlight.forEach(batch -> batch.cancel(true));
    }
    return List.copyOf(found);
  }

  /**
   * Reads several keys as they were at a single instant.
   *
   * @param keys 1 to 100 keys of one linearizable bucket
   * @return one element per key, in the same order
   */
  public List<Snapshot<T>> getTogether(List<String> keys) {
    return client.getTogether(keys.stream().map(this::key).toList()).stream()
        .map(this::snapshotOf)
        .toList();
  }

  private Snapshot<T> snapshotOf(KeyState state) {
    return new Snapshot<>(
        values.storedOf(state).map(stored -> values.decode(state.key(), stored)),
        state.result().orElse(null) instanceof GetResult.Found found
            ? Condition.revision(found.revision().orElseThrow())
            : Condition.absent());
  }

  /**
   * Starts building a transaction, which changes several keys of a linearizable bucket atomically.
   *
   * @return an empty transaction
   */
  public Transaction<String, T> transaction() {
    return new Transaction<>(client.async().engine(), this::key, values::encode);
  }

  /**
   * Overwrites a key. The value gets the bucket's default TTL, if there is one.
   *
   * @param key the key
   * @param value the value to store
   */
  public void put(String key, T value) {
    client.put(key(key), values.encode(value), BlindWrite.OVERWRITE);
  }

  /**
   * Overwrites a key with a value that expires.
   *
   * @param key the key
   * @param value the value to store
   * @param ttl the time until the value expires
   */
  public void put(String key, T value, Duration ttl) {
    client.put(key(key), values.encode(value), OVERWRITE.withExpiry(Expiry.after(ttl)));
  }

  /**
   * Stores a value unless the key has one. Requires a linearizable bucket.
   *
   * @param key the key
   * @param value the value to store, which gets the bucket's default TTL, if there is one
   * @return true if this call stored the value, and false if it definitely didn't
   */
  public boolean putIfAbsent(String key, T value) {
    return putIf(client.when(Condition.absent()), key(key), value);
  }

  /**
   * Stores a value that expires, unless the key has a value. Requires a linearizable bucket.
   *
   * @param key the key
   * @param value the value to store
   * @param ttl the time until the value expires
   * @return true if this call stored the value, and false if it definitely didn't
   */
  public boolean putIfAbsent(String key, T value, Duration ttl) {
    return putIf(client.when(Condition.absent()).expiring(Expiry.after(ttl)), key(key), value);
  }

  private boolean putIf(ConditionalWrites absent, Key key, T value) {
    ConditionalResult result = absent.put(key, values.encode(value));
    if (result instanceof ConditionalResult.NotApplied rejected
        && rejected.outcome() == WriteOutcome.UNKNOWN) {
      throw new KindredException(
          key + " has a value, but an earlier attempt that got no response may have created it",
          Status.Code.ABORTED,
          WriteOutcome.UNKNOWN);
    }
    return result.applied();
  }

  /**
   * Overwrites any number of keys, but not atomically. The timeout applies to each batch.
   *
   * @param entries the values by key, which get the bucket's default TTL, if there is one
   * @throws BulkWriteException if some keys were not definitely written
   */
  public void putMany(Map<String, ? extends T> entries) {
    putMany(entries, OVERWRITE);
  }

  /**
   * Like {@link #putMany(Map)}, with values that expire.
   *
   * @param entries the values by key
   * @param ttl the time until the values expire
   * @throws BulkWriteException if some keys were not definitely written
   */
  public void putMany(Map<String, ? extends T> entries, Duration ttl) {
    putMany(entries, OVERWRITE.withExpiry(Expiry.after(ttl)));
  }

  private void putMany(Map<String, ? extends T> entries, PutOptions options) {
    Map<String, Mutation> puts = new LinkedHashMap<>();
    entries.forEach(
        (key, value) -> puts.put(key, new Mutation.Put(key(key), values.encode(value), options)));
    BulkWrite.run(client, puts);
  }

  /**
   * Changes a key's TTL without changing its value. If the key has siblings, this merges them.
   *
   * @param key the key
   * @param ttl the time until the value expires
   * @return false if the key is absent
   */
  public boolean touch(String key, Duration ttl) {
    return touch(key, Expiry.after(ttl));
  }

  /**
   * Like {@link #touch(String, Duration)}, with any expiration.
   *
   * @param key the key
   * @param expiry a TTL, an absolute time, or {@link Expiry#never()}
   * @return false if the key is absent
   */
  public boolean touch(String key, Expiry expiry) {
    return touchMerged(key, () -> client.touch(key(key), expiry))
        .filter(TouchResult::applied)
        .isPresent();
  }

  /**
   * Like {@link #touch(String, Expiry)}, but returns the value.
   *
   * @param key the key
   * @param expiry a TTL, an absolute time, or {@link Expiry#never()}
   * @return the value, or empty if the key is absent
   */
  public Optional<T> getAndTouch(String key, Expiry expiry) {
    return touchMerged(key, () -> client.getAndTouch(key(key), expiry, TouchOptions.DEFAULT))
        .flatMap(touched -> values.returned(key(key), touched.value()));
  }

  /** Returns empty if merging the key's siblings has left it without a value. */
  private <R> Optional<R> touchMerged(String key, Supplier<R> touch) {
    for (int touches = 1; ; touches++) {
      try {
        return Optional.of(touch.get());
      } catch (KindredException e) {
        boolean hasSiblings =
            e.reason() == ErrorReason.CONFLICT && e.outcome() == WriteOutcome.NOT_APPLIED;
        if (!hasSiblings || touches == TOUCHES_MAX) {
          throw e;
        }
      }
      try {
        if (mergeSiblings(key(key)).isEmpty()) {
          return Optional.empty();
        }
      } catch (ConflictException e) {
        // Only the merge was applied, so its error must not be reported as that of the touch.
        if (!e.applied()) {
          throw e;
        }
      }
    }
  }

  /**
   * Writes only if there are siblings. A touch of a busy last-write-wins key can also conflict, and
   * writing that key's value back could overwrite a newer one.
   */
  private Optional<Value> mergeSiblings(Key key) {
    AtomicBoolean wasMerged = new AtomicBoolean();
    Optional<Resolver> observed =
        values
            .resolverOf(key, true)
            .map(
                merge ->
                    versions -> {
                      wasMerged.set(true);
                      return merge.resolve(versions);
                    });
    Update.Step step =
        current ->
            wasMerged.getAndSet(false) && current.isPresent()
                ? Update.put(current.get())
                : Update.keep();
    return runUpdate(key, step, Expiry.keep(), observed).value();
  }

  /**
   * Deletes a key. Deleting an absent key is not an error.
   *
   * @param key the key
   */
  public void delete(String key) {
    client.delete(key(key), BlindWrite.OVERWRITE);
  }

  /**
   * Deletes a key and returns its value. In a linearizable bucket, exactly one of several
   * concurrent callers gets the value. If the value can't be decoded or resolved, the delete is
   * {@linkplain KindredException#applied() still applied}.
   *
   * @param key the key
   * @return the value, or empty if the key was absent
   */
  public Optional<T> take(String key) {
    return remove(key, DeleteFlag.RETURN_PREVIOUS)
        .previous()
        .flatMap(state -> values.returned(key(key), state));
  }

  /**
   * Deletes a key and erases its history.
   *
   * @param key the key
   */
  public void purge(String key) {
    remove(key, DeleteFlag.PURGE);
  }

  private DeleteResult remove(String key, DeleteFlag flag) {
    return client.remove(key(key), DeleteOptions.replacing(BlindWrite.OVERWRITE), flag);
  }

  /**
   * Deletes any number of keys, but not atomically. The timeout applies to each batch.
   *
   * @param keys the keys, which may repeat
   * @throws BulkWriteException if some keys were not definitely deleted
   */
  public void deleteMany(Collection<String> keys) {
    DeleteOptions options = DeleteOptions.replacing(BlindWrite.OVERWRITE);
    Map<String, Mutation> deletions = new LinkedHashMap<>();
    keys.forEach(key -> deletions.put(key, new Mutation.Delete(key(key), options)));
    BulkWrite.run(client, deletions);
  }

  /**
   * Reads a key, applies a function and writes the result. The key keeps its expiration time, and a
   * new key gets the bucket's default TTL. In a linearizable bucket, the update is atomic. In a
   * siblings bucket, concurrent updates create siblings, which the resolver merges. The function
   * and the resolver run on the calling thread. With a JSON codec, the value keeps the fields that
   * its type doesn't know, or the update fails with FAILED_PRECONDITION.
   *
   * @param key the key
   * @param change computes the new value from the current one; called again only if the previous
   *     result was not stored
   * @return the new value
   */
  public T update(String key, Function<Optional<T>, T> change) {
    return update(key(key), change, Expiry.keep());
  }

  /**
   * Reads a key, applies a function and writes the result with a new TTL.
   *
   * @param key the key
   * @param change computes the new value from the current one; called again only if the previous
   *     result was not stored
   * @param ttl the time until the new value expires
   * @return the new value
   */
  public T update(String key, Function<Optional<T>, T> change, Duration ttl) {
    return update(key(key), change, Expiry.after(ttl));
  }

  private T update(Key key, Function<Optional<T>, T> change, Expiry expiry) {
    AtomicReference<Value> written = new AtomicReference<>();
    Update.Step step =
        current -> {
          Value changed =
              values.encode(change.apply(current.map(stored -> values.decode(key, stored))));
          written.set(UnknownFields.keep(codec(), changed, current.stream().toList()));
          return Update.put(written.get());
        };
    // The result has no value if another client deleted the key right after the write.
    return values.decode(
        key,
        runUpdate(key, step, expiry, values.resolverOf(key, true)).value().orElseGet(written::get));
  }

  private UpdateResult runUpdate(
      Key key, Update.Step step, Expiry expiry, Optional<Resolver> merge) {
    KindredAsyncClient async = client.async();
    UpdateOptions options = UpdateOptions.DEFAULT.withExpiry(expiry);
    return Blocking.callWithCallbacks(
        () ->
            new UpdateOperation(async, async.engine(), key, step, options, merge, Optional.empty())
                .start());
  }

  /**
   * Returns who changed a key, when, and to what. The bucket must keep a {@linkplain
   * BucketSettings#withHistory history}.
   *
   * @param key the key
   * @param limit the maximum number of entries, or 0 for all
   * @return the newest entries; one that can't be decoded has an error instead of a value
   */
  public History<T> history(String key, int limit) {
    return client.history(key(key), limit).decoded(stored -> values.decode(key(key), stored));
  }

  /**
   * Returns the value that a key had at an earlier point. Siblings need this bucket's own resolver.
   *
   * @param key the key
   * @param point the point
   * @return the value, or empty if the key was absent
   */
  public Optional<T> getAt(String key, Point point) {
    List<Value> stored = new ArrayList<>();
    client
        .historyAt(key(key), point)
        .entries()
        .forEach(entry -> entry.value().ifPresent(stored::add));
    Collections.reverse(stored);
    return stored.size() > 1
        ? Optional.ofNullable(values.resolve(key(key), stored))
        : stored.stream().findAny().map(value -> values.decode(key(key), value));
  }

  /**
   * Restores an earlier state of a key. The revert is a new write, and never replaces a change that
   * it hasn't read.
   *
   * @param key the key
   * @param options the point to restore, or {@link RevertOptions#DEFAULT} to undo the latest write
   * @return RESTORED, DELETED or UNCHANGED
   */
  public RevertOutcome revert(String key, RevertOptions options) {
    return client.revert(key(key), options);
  }

  private Key key(String key) {
    return values.key(key);
  }
}
