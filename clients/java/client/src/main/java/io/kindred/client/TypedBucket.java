package io.kindred.client;

import io.grpc.Status;
import java.time.Duration;
import java.util.AbstractMap.SimpleImmutableEntry;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Comparator;
import java.util.Deque;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Function;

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
public final class TypedBucket<T> {

  /** A batch must finish within one timeout, so it stays well below the server's 1,000 keys. */
  private static final int BATCH_KEYS_MAX = 250;

  private static final int BATCHES_IN_FLIGHT_MAX = 4;

  private static final PutOptions OVERWRITE = PutOptions.replacing(BlindWrite.OVERWRITE);

  /** Concurrent writes can create new siblings between a merge and the next touch. */
  private static final int TOUCHES_MAX = 3;

  private final KindredClient client;
  private final String name;
  private final ValueCodec<T> codec;
  private final Optional<TypedResolver<T>> resolver;

  /** The client's defaults, without the options that would hide siblings or data. */
  private final ReadOptions read;

  TypedBucket(
      KindredClient client, String name, ValueCodec<T> codec, Optional<TypedResolver<T>> resolver) {
    this.client = client;
    this.name = Objects.requireNonNull(name, "name");
    this.codec = Objects.requireNonNull(codec, "codec");
    this.resolver = resolver;
    this.read = client.async().defaultRead().withAllVersions();
  }

  /**
   * Sets the resolver. Default: the client's resolver for this bucket, if it has one.
   *
   * @param merge merges the values of siblings
   * @return a copy of this bucket with the new resolver
   */
  public TypedBucket<T> withResolver(TypedResolver<T> merge) {
    return new TypedBucket<>(client, name, codec, Optional.of(merge));
  }

  /**
   * Returns the name that this object was created with.
   *
   * @return the bucket's name, or {@code bucket/group}
   */
  public String name() {
    return name;
  }

  /**
   * Returns the codec.
   *
   * @return the codec that converts this bucket's values
   */
  public ValueCodec<T> codec() {
    return codec;
  }

  /**
   * Reads a key.
   *
   * @param key the key
   * @return the value, or empty if the key is absent
   */
  public Optional<T> get(String key) {
    return valueOf(key(key), client.get(key(key), read));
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
        && resolver.isEmpty()
        && client.async().resolver(key(key)).isPresent()) {
      return storedOf(key(key), client.get(key(key), read)).isPresent();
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
    List<Optional<T>> values = new ArrayList<>(all.size());
    Deque<CompletableFuture<List<BatchItem<GetResult>>>> inFlight = new ArrayDeque<>();
    int sent = 0;
    try {
      while (values.size() < all.size()) {
        while (sent < all.size() && inFlight.size() < BATCHES_IN_FLIGHT_MAX) {
          int end = Math.min(all.size(), sent + BATCH_KEYS_MAX);
          inFlight.add(client.async().batchGet(all.subList(sent, end), read));
          sent = end;
        }
        for (BatchItem<GetResult> item : Blocking.await(inFlight.element())) {
          values.add(valueOf(all.get(values.size()), item.orThrow()));
        }
        inFlight.remove();
      }
    } finally {
      inFlight.forEach(batch -> batch.cancel(true));
    }
    return List.copyOf(values);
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
        storedOf(state).map(stored -> decode(state.key(), stored)),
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
    return new Transaction<>(client.async().engine(), this::key, this::encode);
  }

  /**
   * Overwrites a key. The value gets the bucket's default TTL, if there is one.
   *
   * @param key the key
   * @param value the value to store
   */
  public void put(String key, T value) {
    client.put(key(key), encode(value), BlindWrite.OVERWRITE);
  }

  /**
   * Overwrites a key with a value that expires.
   *
   * @param key the key
   * @param value the value to store
   * @param ttl the time until the value expires
   */
  public void put(String key, T value, Duration ttl) {
    client.put(key(key), encode(value), OVERWRITE.withExpiry(Expiry.after(ttl)));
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
    ConditionalResult result = absent.put(key, encode(value));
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
        (key, value) -> puts.put(key, new Mutation.Put(key(key), encode(value), options)));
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
    for (int touches = 1; ; touches++) {
      try {
        return client.touch(key(key), expiry).applied();
      } catch (KindredException e) {
        boolean hasSiblings =
            e.reason() == ErrorReason.CONFLICT && e.outcome() == WriteOutcome.NOT_APPLIED;
        if (!hasSiblings || touches == TOUCHES_MAX) {
          throw e;
        }
      }
      try {
        if (mergeSiblings(key(key)).isEmpty()) {
          return false;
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
        resolverOf(key, true)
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
   * its type doesn't know, except in the array items that the function changes.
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
          Value changed = encode(change.apply(current.map(stored -> decode(key, stored))));
          written.set(UnknownFields.keep(codec, changed, current.stream().toList()));
          return Update.put(written.get());
        };
    // The result has no value if another client deleted the key right after the write.
    return decode(
        key, runUpdate(key, step, expiry, resolverOf(key, true)).value().orElseGet(written::get));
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
   * Lists the keys that start with a prefix, and their values. Only key groups are ordered.
   *
   * @param prefix the prefix, or empty for all keys
   * @return the entries
   */
  public TypedIteration<Map.Entry<String, T>> list(String prefix) {
    return new TypedIteration<>(
        client.scan(KeyRange.prefix(name, prefix)).withValues(),
        state -> storedOf(state).map(stored -> entryOf(state.key(), stored)));
  }

  private Map.Entry<String, T> entryOf(Key key, Value stored) {
    return new SimpleImmutableEntry<>(key.key().toUtf8(), decode(key, stored));
  }

  /**
   * Lists the keys that start with a prefix, without their values. Only key groups are ordered.
   *
   * @param prefix the prefix, or empty for all keys
   * @return the keys
   */
  public TypedIteration<String> keys(String prefix) {
    return new TypedIteration<>(
        client.scan(KeyRange.prefix(name, prefix)), key -> Optional.of(key.key().toUtf8()));
  }

  /**
   * Deletes the keys that start with a prefix, and waits until the server has finished. The
   * deletion is not atomic, and it continues on the server if you interrupt this call. A key that
   * is written during the call may survive.
   *
   * @param prefix the prefix, which must not be empty
   * @return the number of deleted keys
   * @throws KindredException if some keys could not be deleted
   */
  public long deletePrefix(String prefix) {
    return deleteRange(prefix, false);
  }

  /**
   * Like {@link #deletePrefix}, but works at LOCAL_QUORUM instead of EACH_QUORUM. Writes that
   * haven't arrived from other regions survive the deletion.
   *
   * @param prefix the prefix, which must not be empty
   * @return the number of deleted keys
   */
  public long deletePrefixLocally(String prefix) {
    return deleteRange(prefix, true);
  }

  private long deleteRange(String prefix, boolean local) {
    return RangeDeletion.ofPrefix(client.async().engine(), name, prefix, local).deleted();
  }

  /**
   * Deletes every key that {@link #list} can return, in the same way as {@link #deletePrefix}.
   *
   * @return the number of deleted keys
   */
  public long deleteAll() {
    return RangeDeletion.run(client.async().engine(), KeyRange.all(name), false).deleted();
  }

  /**
   * Deletes every key in the same way as {@link #deletePrefixLocally}.
   *
   * @return the number of deleted keys
   */
  public long deleteAllLocally() {
    return RangeDeletion.run(client.async().engine(), KeyRange.all(name), true).deleted();
  }

  /**
   * Watches the keys that start with a prefix. The watch starts when you iterate over it, and its
   * first {@link TypedEvent.Synced} event confirms that it has started.
   *
   * @param prefix the prefix, or empty for all keys
   * @return the events, which continue until you close the iteration
   */
  public TypedIteration<TypedEvent<T>> watch(String prefix) {
    return new TypedIteration<>(
        client.watch(KeyRange.prefix(name, prefix)), event -> Optional.of(eventOf(event)));
  }

  /**
   * Like {@link #watch(String)}, with a consistency level. See {@link Watch#at}.
   *
   * @param prefix the prefix, or empty for all keys
   * @param level the consistency level
   * @return the events, which continue until you close the iteration
   */
  public TypedIteration<TypedEvent<T>> watch(String prefix, Consistency level) {
    return new TypedIteration<>(
        client.watch(KeyRange.prefix(name, prefix)).at(level),
        event -> Optional.of(eventOf(event)));
  }

  /**
   * Like {@link #watch(String)}, but delivers the current values first, and reports a key as
   * deleted when it expires. See {@link Watch#reportingExpiry}.
   *
   * @param prefix the prefix, or empty for all keys
   * @return the events, which continue until you close the iteration
   */
  public TypedIteration<TypedEvent<T>> watchWithExpiry(String prefix) {
    return new TypedIteration<>(
        client.watch(KeyRange.prefix(name, prefix)).reportingExpiry(),
        event -> Optional.of(eventOf(event)));
  }

  private TypedEvent<T> eventOf(WatchEvent event) {
    if (event instanceof WatchEvent.Change change) {
      String key = change.state().key().key().toUtf8();
      try {
        Optional<Value> stored = storedOf(change.state());
        return stored.isPresent()
            ? new TypedEvent.Changed<>(
                key, decode(change.state().key(), stored.get()), change.replayed())
            : new TypedEvent.Deleted<>(key, change.replayed());
      } catch (DecodeException | ConflictException e) {
        return new TypedEvent.Unreadable<>(key, e);
      }
    }
    return event instanceof WatchEvent.Synced ? new TypedEvent.Synced<>() : new TypedEvent.Gap<>();
  }

  private Key key(String key) {
    return Key.of(name, key);
  }

  private Optional<Value> storedOf(KeyState state) {
    if (state.result().isEmpty()) {
      throw new DecodeException(
          state.key() + " holds a CRDT: read it with counter, set or another data type method",
          null);
    }
    return storedOf(state.key(), state.result().get());
  }

  private Optional<T> valueOf(Key key, GetResult result) {
    return storedOf(key, result).map(value -> decode(key, value));
  }

  private Optional<Value> storedOf(Key key, GetResult result) {
    return result.fold(
        found -> Optional.of(found.value()),
        conflict ->
            resolverOf(key, false)
                .orElseThrow(() -> unresolved(key, conflict))
                .resolve(conflict.versions()),
        absent -> Optional.empty());
  }

  private Optional<Resolver> resolverOf(Key key, boolean writes) {
    if (resolver.isEmpty()) {
      return client.async().resolver(key);
    }
    return Optional.of(
        versions -> {
          List<Value> stored =
              versions.stream()
                  .sorted(Comparator.comparing(Version::writtenAt).thenComparing(Version::dot))
                  .flatMap(version -> version.value().stream())
                  .toList();
          List<T> siblings = stored.stream().map(value -> decode(key, value)).toList();
          Value merged = encode(resolver.get().resolve(siblings));
          return Optional.of(writes ? UnknownFields.keep(codec, merged, stored) : merged);
        });
  }

  private static ConflictException unresolved(Key key, GetResult.Conflict conflict) {
    return new ConflictException(
        key
            + ": the key holds "
            + conflict.versions().size()
            + " versions, and there is no resolver: set one with withResolver",
        false,
        WriteOutcome.NONE,
        conflict.versions(),
        conflict.context(),
        Optional.empty(),
        1,
        "",
        null);
  }

  private Value encode(T value) {
    return codec.encode(value);
  }

  private T decode(Key key, Value stored) {
    try {
      return codec.decode(stored);
    } catch (RuntimeException e) {
      throw new DecodeException("cannot decode " + key + ": " + e.getMessage(), e);
    }
  }
}
