package io.kindred.client;

import java.util.Optional;

/**
 * Options for a touch.
 *
 * @param context a context that selects the versions to touch, or empty to touch the stored value
 * @param write the write options, or empty for the client's defaults
 */
public record TouchOptions(Optional<CausalContext> context, Optional<WriteOptions> write) {

  /** Touches the stored value with the client's default write options. */
  public static final TouchOptions DEFAULT = new TouchOptions(Optional.empty(), Optional.empty());

  /**
   * Limits the touch to the versions that a context covers.
   *
   * @param seen a context previously returned for this key
   * @return a copy of these options with the new setting
   */
  public TouchOptions withContext(CausalContext seen) {
    return new TouchOptions(Optional.of(seen), write);
  }

  /**
   * Sets the write options.
   *
   * @param options the options to use instead of the client's defaults
   * @return a copy of these options with the new setting
   */
  public TouchOptions withWrite(WriteOptions options) {
    return new TouchOptions(context, Optional.of(options));
  }
}
