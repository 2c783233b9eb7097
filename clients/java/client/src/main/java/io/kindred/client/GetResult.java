package io.kindred.client;

import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalLong;
import java.util.function.Function;

/**
 * The state of a key: one version, several concurrent versions, or none. In every case, pass the
 * result's context to the next write of the key.
 *
 * <pre>{@code
 * GetResult result = client.get(key);
 * if (result instanceof Found found) {
 *   show(found.value());
 * } else if (result instanceof Conflict conflict) {
 *   client.put(key, merge(conflict.values()), conflict.context());
 * } else if (result instanceof Absent absent) {
 *   client.put(key, first, absent.context());
 * }
 * }</pre>
 */
public sealed interface GetResult permits GetResult.Found, GetResult.Conflict, GetResult.Absent {

  /**
   * Returns a context that covers this result, including deletions.
   *
   * @return the context for the next write, or for {@link ReadOptions.Builder#minContext}
   */
  CausalContext context();

  /**
   * Returns details of how the read was executed.
   *
   * @return the coordinator's report
   */
  ReadReport report();

  /**
   * Returns the key's revision, which increases with every write, even across deletions.
   *
   * @return the revision; 0 if the key was never written, or empty if the bucket is not
   *     linearizable
   */
  OptionalLong revision();

  /**
   * Returns all versions in the result.
   *
   * @return the versions, sorted by dot; empty if the key is absent
   */
  List<Version> versions();

  /**
   * Applies the function that matches the kind of result.
   *
   * @param <T> the return type
   * @param found called if there is one version
   * @param conflict called if there are siblings
   * @param absent called if the key is absent
   * @return the function's result
   */
  default <T> T fold(
      Function<? super Found, ? extends T> found,
      Function<? super Conflict, ? extends T> conflict,
      Function<? super Absent, ? extends T> absent) {
    if (this instanceof Found one) {
      return found.apply(one);
    }
    if (this instanceof Conflict several) {
      return conflict.apply(several);
    }
    return absent.apply((Absent) this);
  }

  /**
   * The key has one version, or {@link ConflictMode#PICK_LATEST} selected one.
   *
   * @param version the version, which holds a value
   * @param context a context that covers all stored versions
   * @param report details of how the read was executed
   * @param revision the key's revision, or empty if the bucket is not linearizable
   */
  record Found(Version version, CausalContext context, ReadReport report, OptionalLong revision)
      implements GetResult {
    public Found {
      version
          .value()
          .orElseThrow(() -> new IllegalArgumentException("the version must have a value"));
      Objects.requireNonNull(context, "context");
      Objects.requireNonNull(report, "report");
    }

    /**
     * Creates a result for a bucket that is not linearizable.
     *
     * @param version the version, which holds a value
     * @param context a context that covers all stored versions
     * @param report details of how the read was executed
     */
    public Found(Version version, CausalContext context, ReadReport report) {
      this(version, context, report, OptionalLong.empty());
    }

    /**
     * Returns the value.
     *
     * @return the version's value
     */
    public Value value() {
      return version.value().orElseThrow();
    }

    @Override
    public List<Version> versions() {
      return List.of(version);
    }
  }

  /**
   * The key has concurrent versions. Merge them and put the result with this context.
   *
   * @param versions the siblings, sorted by dot; at least one has a value, and some may be
   *     deletions
   * @param context a context that covers all siblings
   * @param report details of how the read was executed
   */
  record Conflict(List<Version> versions, CausalContext context, ReadReport report)
      implements GetResult {
    public Conflict {
      versions = List.copyOf(versions);
      Objects.requireNonNull(context, "context");
      Objects.requireNonNull(report, "report");
    }

    @Override
    public OptionalLong revision() {
      return OptionalLong.empty();
    }

    /**
     * Returns the siblings' values, excluding deletions.
     *
     * @return at least one value
     */
    public List<Value> values() {
      return versions.stream().map(Version::value).flatMap(Optional::stream).toList();
    }
  }

  /**
   * The key was never written, was deleted, or has expired.
   *
   * @param context a context that covers the deletion, if any, so that a put can replace it
   * @param report details of how the read was executed
   * @param revision the key's revision, or empty if the bucket is not linearizable
   */
  record Absent(CausalContext context, ReadReport report, OptionalLong revision)
      implements GetResult {
    public Absent {
      Objects.requireNonNull(context, "context");
      Objects.requireNonNull(report, "report");
    }

    /**
     * Creates a result for a bucket that is not linearizable.
     *
     * @param context a context that covers the deletion, if any
     * @param report details of how the read was executed
     */
    public Absent(CausalContext context, ReadReport report) {
      this(context, report, OptionalLong.empty());
    }

    @Override
    public List<Version> versions() {
      return List.of();
    }
  }
}
