package io.kindred.client;

import java.util.Optional;

/**
 * Options for a read-modify-write update.
 *
 * @param resolver the sibling resolver, or empty to use the bucket's registered resolver, if any
 * @param read the read options, or empty for QUORUM, or for LOCAL_QUORUM if the client or the
 *     bucket defaults to a local level
 * @param write the write options, or empty for the client's defaults
 * @param expiry the new value's expiration. If it is empty, the update restarts the bucket's
 *     default TTL. If the bucket has none, the key keeps its expiration.
 * @param attemptsMax the maximum number of attempts. The limit applies separately to writing the
 *     new value and to resolving siblings afterward. The client's timeout also applies.
 */
public record UpdateOptions(
    Optional<Resolver> resolver,
    Optional<ReadOptions> read,
    Optional<WriteOptions> write,
    Optional<Expiry> expiry,
    int attemptsMax) {

  private static final Optional<ConflictMode> PICK_LATEST = Optional.of(ConflictMode.PICK_LATEST);

  /** Uses the bucket's resolver, reads at QUORUM, and retries until the client's timeout. */
  public static final UpdateOptions DEFAULT =
      new UpdateOptions(
          Optional.empty(),
          Optional.empty(),
          Optional.empty(),
          Optional.empty(),
          Integer.MAX_VALUE);

  public UpdateOptions {
    if (attemptsMax < 1) {
      throw new IllegalArgumentException("attemptsMax must be at least 1, got " + attemptsMax);
    }
    // The update must read all versions and their data, or it would overwrite data that it never
    // saw.
    read.ifPresent(
        options -> {
          if (options.omitData() || options.onConflict().equals(PICK_LATEST)) {
            throw new IllegalArgumentException(
                "an update must read all versions and data: remove PICK_LATEST and omitData");
          }
        });
  }

  /**
   * Sets the sibling resolver.
   *
   * @param use the resolver to use instead of the bucket's
   * @return a copy of these options with the new setting
   */
  public UpdateOptions withResolver(Resolver use) {
    return new UpdateOptions(Optional.of(use), read, write, expiry, attemptsMax);
  }

  /**
   * Sets the read options.
   *
   * @param options the options to use instead of QUORUM; they must return all versions with their
   *     data
   * @return a copy of these options with the new setting
   * @throws IllegalArgumentException if the options hide versions or data that the update would
   *     overwrite
   */
  public UpdateOptions withRead(ReadOptions options) {
    return new UpdateOptions(resolver, Optional.of(options), write, expiry, attemptsMax);
  }

  /**
   * Sets the write options.
   *
   * @param options the options to use instead of the client's defaults; a request ID applies only
   *     to the first write
   * @return a copy of these options with the new setting
   */
  public UpdateOptions withWrite(WriteOptions options) {
    return new UpdateOptions(resolver, read, Optional.of(options), expiry, attemptsMax);
  }

  /**
   * Sets the new value's expiration.
   *
   * @param time a TTL, an absolute time, or the expiration of the replaced value. With {@link
   *     Expiry#never()}, only the bucket's default TTL applies.
   * @return a copy of these options with the new setting
   */
  public UpdateOptions withExpiry(Expiry time) {
    return new UpdateOptions(resolver, read, write, Optional.of(time), attemptsMax);
  }

  /**
   * Sets the maximum number of attempts.
   *
   * @param number the limit, at least 1
   * @return a copy of these options with the new setting
   */
  public UpdateOptions withAttemptsMax(int number) {
    return new UpdateOptions(resolver, read, write, expiry, number);
  }
}
