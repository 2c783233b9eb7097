package io.kindred.client;

import java.util.Optional;

/**
 * Options for a put.
 *
 * @param causality a context or a blind write mode, or empty for the bucket's blind write mode
 * @param expiry {@link Expiry.After}, {@link Expiry.At} or {@link Expiry.Keep}, or empty for the
 *     bucket's default
 * @param write the write options, or empty for the client's defaults
 */
public record PutOptions(
    Optional<Causality> causality, Optional<Expiry> expiry, Optional<WriteOptions> write) {

  /** Uses the bucket's and the client's defaults. */
  public static final PutOptions DEFAULT =
      new PutOptions(Optional.empty(), Optional.empty(), Optional.empty());

  public PutOptions {
    if (expiry.isPresent() && expiry.get() instanceof Expiry.Never) {
      throw new IllegalArgumentException(
          "Expiry.Never is not valid for a put: omit the expiry, or touch the key");
    }
  }

  /**
   * Sets which versions the put replaces.
   *
   * @param superseded a context previously returned for this key, or a blind write mode
   * @return the options
   */
  public static PutOptions replacing(Causality superseded) {
    return DEFAULT.withCausality(superseded);
  }

  /**
   * Sets which versions the put replaces.
   *
   * @param superseded a context previously returned for this key, or a blind write mode
   * @return a copy of these options with the new setting
   */
  public PutOptions withCausality(Causality superseded) {
    return new PutOptions(Optional.of(superseded), expiry, write);
  }

  /**
   * Sets the value's expiration.
   *
   * @param time a TTL, an absolute time, or the expiration of the replaced value
   * @return a copy of these options with the new setting
   */
  public PutOptions withExpiry(Expiry time) {
    return new PutOptions(causality, Optional.of(time), write);
  }

  /**
   * Sets the write options.
   *
   * @param options the options to use instead of the client's defaults
   * @return a copy of these options with the new setting
   */
  public PutOptions withWrite(WriteOptions options) {
    return new PutOptions(causality, expiry, Optional.of(options));
  }
}
