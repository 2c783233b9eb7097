package io.kindred.client;

import java.time.Duration;
import java.util.List;
import java.util.Optional;

/**
 * The server's description of a failure.
 *
 * @param reason why the call failed
 * @param writeOutcome the write outcome of this attempt; {@link WriteOutcome#NONE} for reads
 * @param safeToRetry whether the identical request can be resent without being applied twice
 * @param retryAfter how long to wait before retrying
 * @param required how many replicas the consistency level requires, or 0 if not applicable
 * @param alive how many replicas of the key were up
 * @param answered how many replicas responded
 * @param failures the replicas that failed, and why
 * @param topologyEpoch the map version that the coordinator used, or 0 if not applicable
 * @param context a context that covers the stored versions. After TOO_MANY_SIBLINGS, CONFLICT or
 *     KEY_EXISTS, a put with this context replaces those versions. After TYPE_MISMATCH, use it to
 *     delete the key.
 * @param field the path of the rejected argument, such as {@code key.key}, or empty
 */
public record ErrorDetail(
    ErrorReason reason,
    WriteOutcome writeOutcome,
    boolean safeToRetry,
    Optional<Duration> retryAfter,
    int required,
    int alive,
    int answered,
    List<ReplicaFailure> failures,
    long topologyEpoch,
    Optional<CausalContext> context,
    String field) {

  public ErrorDetail {
    failures = List.copyOf(failures);
  }
}
