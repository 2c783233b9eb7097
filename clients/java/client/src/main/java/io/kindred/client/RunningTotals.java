package io.kindred.client;

import com.google.protobuf.ByteString;
import io.kindred.v1.Change;
import io.kindred.v1.RunningTotal;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.function.Function;

/**
 * Adds to a counter exactly once by sending this writer's running total in each request. Only one
 * request is in flight at a time.
 */
final class RunningTotals {

  private final AsyncDataTypes field;

  /** This writer's state in the stored counter, or null before the writer is registered. */
  private volatile Row row;

  RunningTotals(AsyncDataTypes field) {
    this.field = field;
  }

  CompletableFuture<Long> add(long amount) {
    return add(amount, true);
  }

  private CompletableFuture<Long> add(long amount, boolean mayRestart) {
    Row known = row;
    boolean fits = known != null && fits(known.total, amount);
    // The counter stores each writer's running total in a row. Register a new row if this total
    // would overflow 64 bits. If a failed request may have changed the old row, first resend its
    // confirmed total, because a new row can't undo that change.
    if (known == null || !fits && !known.uncertain) {
      return field
          .update(change(RunningTotal.newBuilder()))
          .thenCompose(
              begun -> {
                row = new Row(begun.getWriterId(), 0, 0, false);
                return add(amount, mayRestart);
              });
    }
    long sequence = known.sequence + 1;
    long total = fits ? known.total + amount : known.total;
    RunningTotal.Builder sent =
        RunningTotal.newBuilder().setWriterId(known.writerId).setSequence(sequence).setTotal(total);
    return field
        .update(change(sent))
        .handle(
            (response, error) -> {
              if (error != null) {
                return failed(known, cause(error), amount, mayRestart);
              }
              row = new Row(known.writerId, sequence, total, false);
              return fits
                  ? field.valueAfter(response, AsyncDataTypes.COUNT)
                  : add(amount, mayRestart);
            })
        .thenCompose(Function.identity());
  }

  /** Records that a canceled addition was applied anyway, so that the next request subtracts it. */
  void undo(long amount) {
    Row known = row;
    if (fits(known.total, -amount)) {
      row = new Row(known.writerId, known.sequence, known.total - amount, true);
    }
  }

  private CompletableFuture<Long> failed(
      Row known, Throwable error, long amount, boolean mayRestart) {
    Optional<KindredException> failure =
        error instanceof KindredException thrown ? Optional.of(thrown) : Optional.empty();
    boolean uncertain =
        known.uncertain
            || failure.map(KindredException::outcome).orElse(null) != WriteOutcome.NOT_APPLIED;
    if (failure.map(KindredException::reason).orElse(null) != ErrorReason.WRITER_EXPIRED) {
      row = new Row(known.writerId, known.sequence + 1, known.total, uncertain);
      return CompletableFuture.failedFuture(error);
    }
    row = null;
    // The server has discarded this writer's row. If the row may have included a failed addition,
    // that addition can't be undone, so report the error instead of retrying.
    return mayRestart && !uncertain ? add(amount, false) : CompletableFuture.failedFuture(error);
  }

  /** Unwraps the CompletionException that dependent futures add. */
  static Throwable cause(Throwable error) {
    return error instanceof CompletionException && error.getCause() != null
        ? error.getCause()
        : error;
  }

  private static Change.Builder change(RunningTotal.Builder total) {
    return Change.newBuilder().setRunningTotal(total);
  }

  /** Returns true if the sum does not overflow a long. */
  private static boolean fits(long total, long amount) {
    long sum = total + amount;
    return ((total ^ sum) & (amount ^ sum)) >= 0;
  }

  /**
   * One writer's state in the stored counter.
   *
   * @param total the sum of all confirmed additions
   * @param uncertain whether a failed request may have changed the stored total; the next
   *     successful request corrects the total
   */
  private record Row(ByteString writerId, long sequence, long total, boolean uncertain) {}
}
