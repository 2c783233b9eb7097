package io.kindred.client;

import java.util.Objects;
import java.util.Optional;
import java.util.OptionalInt;

/** Options for a write. Unset options use the bucket's defaults. */
public final class WriteOptions {

  /** Uses the bucket's defaults. */
  public static final WriteOptions DEFAULT = builder().build();

  private final Optional<Consistency> consistency;
  private final OptionalInt replicas;
  private final Optional<Handoff> handoff;
  private final Optional<Durability> durability;
  private final Optional<RequestId> requestId;

  /** True if the request ID was generated for this write, so it has never been sent before. */
  private final boolean generated;

  /** True if these are the client's defaults rather than options that a call specified. */
  private final boolean inherited;

  private WriteOptions(Builder builder) {
    inherited = builder.inherited;
    consistency = builder.consistency;
    replicas = builder.replicas;
    handoff = builder.handoff;
    durability = builder.durability;
    requestId = builder.requestId;
    generated = builder.generated;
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
   * @param level how many replicas must acknowledge
   * @return the options
   */
  public static WriteOptions at(Consistency level) {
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
    builder.handoff = handoff;
    builder.durability = durability;
    builder.requestId = requestId;
    builder.generated = generated;
    return builder;
  }

  /** Returns these options with a request ID, generating one if necessary. */
  WriteOptions identified() {
    return requestId.isPresent() ? this : toBuilder().generated(RequestId.random()).build();
  }

  boolean isGenerated() {
    return generated;
  }

  /** Returns these options without a request ID, for use with a different write. */
  WriteOptions anonymous() {
    if (requestId.isEmpty()) {
      return this;
    }
    Builder builder = toBuilder();
    builder.requestId = Optional.empty();
    return builder.build();
  }

  /** Marks these options as a client's defaults. See {@link DefaultLevels}. */
  WriteOptions asInherited() {
    Builder builder = toBuilder();
    // Other buckets reject LINEARIZABLE, and dropping that level would silently weaken the call.
    builder.inherited = !equals(DEFAULT) && consistency.orElse(null) != Consistency.LINEARIZABLE;
    return builder.inherited ? builder.build() : this;
  }

  boolean isInherited() {
    return inherited;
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
   * Returns the number of replicas that must acknowledge, if one was set instead of a consistency
   * level.
   *
   * @return the count, or empty if the consistency level applies
   */
  public OptionalInt replicas() {
    return replicas;
  }

  /**
   * Returns whether fallback nodes count toward the consistency level.
   *
   * @return the mode, or empty for the bucket's default
   */
  public Optional<Handoff> handoff() {
    return handoff;
  }

  /**
   * Returns how durably a replica must store the write before its acknowledgment counts.
   *
   * @return the mode, or empty for the bucket's default
   */
  public Optional<Durability> durability() {
    return durability;
  }

  /**
   * Returns the write's request ID.
   *
   * @return the ID, or empty if the client generates one for each write
   */
  public Optional<RequestId> requestId() {
    return requestId;
  }

  /** Builds {@link WriteOptions}. */
  public static final class Builder {
    private Optional<Consistency> consistency = Optional.empty();
    private OptionalInt replicas = OptionalInt.empty();
    private Optional<Handoff> handoff = Optional.empty();
    private Optional<Durability> durability = Optional.empty();
    private Optional<RequestId> requestId = Optional.empty();
    private boolean generated;
    private boolean inherited;

    private Builder() {}

    /**
     * Sets the consistency level and clears the replica count.
     *
     * @param level how many replicas must acknowledge
     * @return this builder
     */
    public Builder consistency(Consistency level) {
      consistency = Optional.of(level);
      replicas = OptionalInt.empty();
      return this;
    }

    /**
     * Sets the number of replicas that must acknowledge and clears the consistency level.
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
     * Sets whether fallback nodes count toward the consistency level.
     *
     * @param mode strict or sloppy
     * @return this builder
     */
    public Builder handoff(Handoff mode) {
      handoff = Optional.of(mode);
      return this;
    }

    /**
     * Sets how durably a replica must store the write before its acknowledgment counts.
     *
     * @param mode the durability mode
     * @return this builder
     */
    public Builder durability(Durability mode) {
      durability = Optional.of(mode);
      return this;
    }

    /**
     * Sets the request ID, so that you can safely retry the write after your program restarts.
     *
     * <p>An earlier call may have used the ID, so a failure has the outcome {@link
     * WriteOutcome#UNKNOWN} unless it is final for every attempt, as an invalid argument is.
     *
     * @param id an ID that is unique to this write and the same for all of its retries
     * @return this builder
     */
    public Builder requestId(RequestId id) {
      requestId = Optional.of(id);
      generated = false;
      return this;
    }

    /** Sets a newly generated request ID. */
    Builder generated(RequestId id) {
      requestId = Optional.of(id);
      generated = true;
      return this;
    }

    /**
     * Builds the options.
     *
     * @return the options
     */
    public WriteOptions build() {
      return new WriteOptions(this);
    }
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof WriteOptions that
        && consistency.equals(that.consistency)
        && replicas.equals(that.replicas)
        && handoff.equals(that.handoff)
        && durability.equals(that.durability)
        && requestId.equals(that.requestId);
  }

  @Override
  public int hashCode() {
    return Objects.hash(consistency, replicas, handoff, durability, requestId);
  }
}
