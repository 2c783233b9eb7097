package io.kindred.client;

import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.OptionalInt;

/** Options for a read. Unset options use the bucket's defaults. */
public final class ReadOptions {

  /** Uses the bucket's defaults. */
  public static final ReadOptions DEFAULT = builder().build();

  private final Optional<Consistency> consistency;
  private final OptionalInt replicas;
  private final Optional<CausalContext> minContext;
  private final Optional<ConflictMode> onConflict;
  private final boolean omitData;
  private final List<Consistency> fallback;

  /** True if these are the client's defaults rather than options that a call specified. */
  private final boolean inherited;

  private ReadOptions(Builder builder) {
    inherited = builder.inherited;
    consistency = builder.consistency;
    replicas = builder.replicas;
    minContext = builder.minContext;
    onConflict = builder.onConflict;
    omitData = builder.omitData;
    fallback = builder.fallback;
  }

  /**
   * Creates a builder with no options set.
   *
   * @return a new builder
   */
  public static Builder builder() {
    return new Builder();
  }

  /**
   * Creates options that set only the consistency level.
   *
   * @param level how many replicas must respond
   * @return the options
   */
  public static ReadOptions at(Consistency level) {
    return builder().consistency(level).build();
  }

  /**
   * Creates a builder that starts from these options.
   *
   * @return a new builder
   */
  public Builder toBuilder() {
    Builder builder = new Builder();
    builder.inherited = inherited;
    builder.consistency = consistency;
    builder.replicas = replicas;
    builder.minContext = minContext;
    builder.onConflict = onConflict;
    builder.omitData = omitData;
    builder.fallback = fallback;
    return builder;
  }

  /** Marks these options as a client's defaults. See {@link DefaultLevels}. */
  ReadOptions asInherited() {
    Builder builder = toBuilder();
    // Other buckets reject LINEARIZABLE, and dropping that level would silently weaken the call.
    builder.inherited = !equals(DEFAULT) && consistency.orElse(null) != Consistency.LINEARIZABLE;
    return builder.inherited ? builder.build() : this;
  }

  boolean isInherited() {
    return inherited;
  }

  /** Returns these options without the settings that hide siblings or data. */
  ReadOptions withAllVersions() {
    Builder builder = toBuilder().omitData(false);
    builder.onConflict = Optional.empty();
    return builder.build();
  }

  /**
   * Returns the consistency level.
   *
   * @return the level, or empty if the bucket's default or a replica count applies
   */
  public Optional<Consistency> consistency() {
    return consistency;
  }

  /**
   * Returns the number of replicas that must respond, if one was set instead of a consistency
   * level.
   *
   * @return the count, or empty if the consistency level applies
   */
  public OptionalInt replicas() {
    return replicas;
  }

  /**
   * Returns the minimum context. The response must include the versions that this context covers.
   *
   * @return the minimum context, or empty if there is none
   */
  public Optional<CausalContext> minContext() {
    return minContext;
  }

  /**
   * Returns how the read handles siblings.
   *
   * @return the mode, or empty to return all siblings
   */
  public Optional<ConflictMode> onConflict() {
    return onConflict;
  }

  /**
   * Returns whether the response omits the values' data.
   *
   * @return true if the data is omitted
   */
  public boolean omitData() {
    return omitData;
  }

  /**
   * Returns the weaker levels to accept if the requested level can't be met.
   *
   * @return the levels in order of preference, possibly none
   */
  public List<Consistency> fallback() {
    return fallback;
  }

  /** Builds {@link ReadOptions}. */
  public static final class Builder {
    private Optional<Consistency> consistency = Optional.empty();
    private OptionalInt replicas = OptionalInt.empty();
    private Optional<CausalContext> minContext = Optional.empty();
    private Optional<ConflictMode> onConflict = Optional.empty();
    private boolean omitData;
    private List<Consistency> fallback = List.of();
    private boolean inherited;

    private Builder() {}

    /**
     * Sets the consistency level and clears the replica count.
     *
     * @param level how many replicas must respond
     * @return this builder
     */
    public Builder consistency(Consistency level) {
      consistency = Optional.of(level);
      replicas = OptionalInt.empty();
      return this;
    }

    /**
     * Sets the number of replicas that must respond and clears the consistency level.
     *
     * @param number a count from 1 to N
     * @return this builder
     */
    public Builder replicas(int number) {
      replicas = OptionalInt.of(number);
      consistency = Optional.empty();
      return this;
    }

    /**
     * Requires the response to include the versions that a context covers. This provides
     * read-your-writes at any consistency level.
     *
     * @param context a context previously returned for this key
     * @return this builder
     */
    public Builder minContext(CausalContext context) {
      minContext = Optional.of(context);
      return this;
    }

    /**
     * Sets how the read handles siblings.
     *
     * @param mode whether to return all siblings, return the latest, or fail
     * @return this builder
     */
    public Builder onConflict(ConflictMode mode) {
      onConflict = Optional.of(mode);
      return this;
    }

    /**
     * Omits the values' data from the response.
     *
     * @param omit true to omit the data
     * @return this builder
     */
    public Builder omitData(boolean omit) {
      omitData = omit;
      return this;
    }

    /**
     * Accepts weaker levels if the requested level can't be met. The read report shows which level
     * was met.
     *
     * @param levels the levels, from strongest to weakest
     * @return this builder
     */
    public Builder fallback(Consistency... levels) {
      fallback = List.of(levels);
      return this;
    }

    /**
     * Builds the options.
     *
     * @return the options
     */
    public ReadOptions build() {
      return new ReadOptions(this);
    }
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof ReadOptions that
        && consistency.equals(that.consistency)
        && replicas.equals(that.replicas)
        && minContext.equals(that.minContext)
        && onConflict.equals(that.onConflict)
        && omitData == that.omitData
        && fallback.equals(that.fallback);
  }

  @Override
  public int hashCode() {
    return Objects.hash(consistency, replicas, minContext, onConflict, omitData, fallback);
  }
}
