package io.kindred.client;

import java.util.Optional;

/**
 * Options for a delete.
 *
 * @param causality a context or a blind write mode, or empty for the bucket's blind write mode
 * @param write the write options, or empty for the client's defaults
 */
public record DeleteOptions(Optional<Causality> causality, Optional<WriteOptions> write) {

  /** The default options, which don't override any client or bucket settings. */
  public static final DeleteOptions DEFAULT = new DeleteOptions(Optional.empty(), Optional.empty());

  /**
   * Sets which versions the delete replaces.
   *
   * @param superseded a context previously returned for this key, or a blind write mode
   * @return the options
   */
  public static DeleteOptions replacing(Causality superseded) {
    return DEFAULT.withCausality(superseded);
  }

  /**
   * Sets which versions the delete replaces.
   *
   * @param superseded a context previously returned for this key, or a blind write mode
   * @return a copy of these options with the new setting
   */
  public DeleteOptions withCausality(Causality superseded) {
    return new DeleteOptions(Optional.of(superseded), write);
  }

  /**
   * Sets the write options.
   *
   * @param options the options to use instead of the client's defaults
   * @return a copy of these options with the new setting
   */
  public DeleteOptions withWrite(WriteOptions options) {
    return new DeleteOptions(causality, Optional.of(options));
  }
}
