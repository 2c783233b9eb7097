package io.kindred.client;

import io.kindred.v1.TransactResponse;
import java.util.List;
import java.util.OptionalInt;

/**
 * The outcome of a transaction. It is final, whether or not the transaction was applied.
 *
 * @param applied false if a check failed or the lease has ended, in which case nothing was written
 * @param failedCheck the index of the first check that failed, if there is one
 * @param revisions the new revision of each written key, in order; empty if replayed
 * @param replayed whether this is the outcome of an earlier attempt with the same request ID
 */
public record TransactionResult(
    boolean applied, OptionalInt failedCheck, List<Long> revisions, boolean replayed) {

  static TransactionResult of(TransactResponse response) {
    return new TransactionResult(
        response.getApplied(),
        response.hasFailedCheck() ? OptionalInt.of(response.getFailedCheck()) : OptionalInt.empty(),
        response.getRevisionsList(),
        response.getReplayed());
  }
}
