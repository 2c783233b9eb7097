package io.kindred.client;

import io.grpc.Status;
import java.util.Optional;

/** Thrown if a write was applied, but a later step of its operation failed. */
final class AppliedException extends KindredException {

  private static final long serialVersionUID = 1L;

  AppliedException(String message, Status.Code code, Throwable cause) {
    super(message, code, WriteOutcome.NONE, Optional.empty(), Optional.empty(), 1, "", cause);
  }

  static AppliedException of(String problem, Status.Code code, Throwable cause) {
    return new AppliedException("the write was applied, but " + problem, code, cause);
  }

  @Override
  public boolean applied() {
    return true;
  }

  @Override
  public boolean safeToRetry() {
    return false;
  }
}
