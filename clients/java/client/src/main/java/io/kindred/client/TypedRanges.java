package io.kindred.client;

import java.util.AbstractMap.SimpleImmutableEntry;
import java.util.Map;
import java.util.Optional;

/**
 * The calls of a {@link TypedBucket} on ranges of keys.
 *
 * @param <T> the value type
 */
abstract class TypedRanges<T> {

  final KindredClient client;
  final TypedValues<T> values;
  final boolean isUngrouped;

  TypedRanges(TypedValues<T> values, boolean isUngrouped) {
    this.client = values.client();
    this.values = values;
    this.isUngrouped = isUngrouped;
  }

  private KeyRange range(String prefix) {
    return ListOptions.prefix(prefix).range(values.name(), isUngrouped);
  }

  private Scan<Key> scan(ListOptions options) {
    return options.applyTo(client.scan(options.range(values.name(), isUngrouped)));
  }

  /**
   * Lists the keys that start with a prefix, and their values, in byte order. A listing, watch or
   * mirror of all keys fails when it meets a key group. See {@link TypedBucket#ungrouped()}.
   *
   * @param prefix the prefix, or empty for all keys
   * @return the entries
   */
  public TypedIteration<Map.Entry<String, T>> list(String prefix) {
    return list(ListOptions.prefix(prefix));
  }

  /**
   * Like {@link #list(String)}, with bounds, a direction or a limit.
   *
   * @param options the keys to list
   * @return the entries
   */
  public TypedIteration<Map.Entry<String, T>> list(ListOptions options) {
    return new TypedIteration<>(scan(options).withValues(), this::entryOf);
  }

  private Optional<Map.Entry<String, T>> entryOf(KeyState state) {
    String name = values.nameOf(state.key());
    return values
        .storedOf(state)
        .map(stored -> new SimpleImmutableEntry<>(name, values.decode(state.key(), stored)));
  }

  /**
   * Like {@link #list(String)}, but transfers no values.
   *
   * @param prefix the prefix, or empty for all keys
   * @return the keys
   */
  public TypedIteration<String> keys(String prefix) {
    return keys(ListOptions.prefix(prefix));
  }

  /**
   * Like {@link #keys(String)}, with bounds, a direction or a limit.
   *
   * @param options the keys to list
   * @return the keys
   */
  public TypedIteration<String> keys(ListOptions options) {
    return new TypedIteration<>(scan(options), key -> Optional.of(values.nameOf(key)));
  }

  /**
   * Lists the keys and folders directly under a prefix, with a slash as the delimiter. For another
   * delimiter, use {@link Scan#children}.
   *
   * @param prefix the prefix, or empty for the top level
   * @return the keys and folders
   */
  public TypedIteration<Child> children(String prefix) {
    return new TypedIteration<>(client.scan(range(prefix)).children("/"), Optional::of);
  }

  /**
   * Lists the bucket's key groups.
   *
   * @return the names of the groups that contain a value
   */
  public TypedIteration<String> groups() {
    return new TypedIteration<>(client.groups(values.name()), Optional::of);
  }

  /**
   * Deletes the keys between two bounds in the same way as {@link #deletePrefix}. One of the bounds
   * can be empty, which means no limit.
   *
   * @param start the inclusive lower bound
   * @param end the exclusive upper bound
   * @return the number of deleted keys
   */
  public long deleteRange(String start, String end) {
    return client
        .deleteRange(ListOptions.ALL.withStart(start).withEnd(end).range(values.name(), false))
        .deleted();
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
    return deleteAt(prefix, false);
  }

  /**
   * Like {@link #deletePrefix}, but works at LOCAL_QUORUM instead of EACH_QUORUM. Writes that
   * haven't arrived from other regions survive the deletion.
   *
   * @param prefix the prefix, which must not be empty
   * @return the number of deleted keys
   */
  public long deletePrefixLocally(String prefix) {
    return deleteAt(prefix, true);
  }

  private long deleteAt(String prefix, boolean local) {
    return RangeDeletion.run(
            client.async().engine(),
            KeyRange.nonEmptyPrefix(values.name(), prefix, "deleteAll"),
            local)
        .deleted();
  }

  /**
   * Deletes every key, including those in key groups, in the same way as {@link #deletePrefix}.
   *
   * @return the number of deleted keys
   */
  public long deleteAll() {
    return RangeDeletion.run(client.async().engine(), range(""), false).deleted();
  }

  /**
   * Deletes every key in the same way as {@link #deletePrefixLocally}.
   *
   * @return the number of deleted keys
   */
  public long deleteAllLocally() {
    return RangeDeletion.run(client.async().engine(), range(""), true).deleted();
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
        client.watch(range(prefix)), event -> Optional.of(values.eventOf(event)));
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
        client.watch(range(prefix)).at(level), event -> Optional.of(values.eventOf(event)));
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
        client.watch(range(prefix)).reportingExpiry(), event -> Optional.of(values.eventOf(event)));
  }

  /**
   * Loads the keys that start with a prefix, and then follows their changes in the background.
   *
   * @param prefix the prefix, or empty for all keys
   * @return the mirror, which you must close
   */
  public Mirror<T> mirror(String prefix) {
    return Mirror.load(values, client.watch(range(prefix)).reportingExpiry());
  }

  /**
   * Restores the state that the keys with a prefix had at a time. See {@link
   * KindredClient#revertPrefix}.
   *
   * @param prefix the prefix, which must not be empty
   * @param options the time to restore, and any other options
   * @return what happened to the keys
   */
  public RevertPrefixResult revertPrefix(String prefix, RevertOptions options) {
    return client.revertPrefix(values.name(), prefix, options);
  }

  /**
   * Like {@link #revertPrefix}, for every key, including those in key groups.
   *
   * @param options the time to restore, and any other options
   * @return what happened to the keys
   */
  public RevertPrefixResult revertAll(RevertOptions options) {
    return new RangeRevert(range(""), options).run(client.async().engine());
  }
}
