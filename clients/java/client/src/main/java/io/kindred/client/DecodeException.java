package io.kindred.client;

import io.grpc.Status;
import java.util.Optional;

/** Thrown when a {@link TypedBucket} can't decode a stored value. The message names the key. */
public final class DecodeException extends KindredException {

  private static final long serialVersionUID = 1L;

  DecodeException(String message, Throwable cause) {
    super(
        message,
        Status.Code.FAILED_PRECONDITION,
        WriteOutcome.NONE,
        Optional.empty(),
        Optional.empty(),
        1,
        "",
        cause);
  }
}
