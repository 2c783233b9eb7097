package io.kindred.client;

import java.util.Objects;
import java.util.Optional;

/**
 * The result of a touch.
 *
 * @param applied false if nothing was written because the key was absent, deleted or expired
 * @param context a context that covers the key's current state
 * @param report the write's replication status, or empty if the touch was not applied
 */
public record TouchResult(boolean applied, CausalContext context, Optional<WriteReport> report) {

  public TouchResult {
    Objects.requireNonNull(context, "context");
    Objects.requireNonNull(report, "report");
  }
}
