package io.kindred.client;

import io.grpc.CallOptions;
import io.grpc.Status;
import io.grpc.stub.ClientCalls;
import io.kindred.v1.HistoryServiceGrpc;
import io.kindred.v1.RevertRangeRequest;
import io.kindred.v1.RevertRangeResponse;
import io.kindred.v1.RevertedKey;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;

/** Reverts a range of keys, and resumes on another node after an interruption. */
final class RangeRevert {

  private final RevertRangeRequest.Builder request;
  private final List<RevertPrefixResult.Skipped> skipped = new ArrayList<>();
  private long restored;
  private long deleted;
  private long unchanged;

  /** The cutoff that the node has reported, or null. It writes nothing before it does so. */
  private Instant writtenBefore;

  RangeRevert(KeyRange range, RevertOptions options) {
    request = options.forRange().setRange(range.toMessage()).setWholeBucket(range.isWholeBucket());
  }

  RevertPrefixResult run(Engine engine) {
    ResumedStream<RevertRangeResponse> messages =
        new ResumedStream<>(
            engine,
            null,
            channel ->
                ClientCalls.blockingServerStreamingCall(
                    channel,
                    HistoryServiceGrpc.getRevertRangeMethod(),
                    CallOptions.DEFAULT,
                    request.build()),
            failure -> false);
    try {
      RevertRangeResponse message;
      do {
        message = messages.next().orElseThrow();
        add(message);
      } while (!message.getDone());
      return new RevertPrefixResult(restored, deleted, unchanged, List.copyOf(skipped));
    } catch (KindredException e) {
      throw failed(e);
    } finally {
      messages.close();
    }
  }

  private void add(RevertRangeResponse message) {
    request.setResumeToken(message.getResumeToken());
    writtenBefore = Responses.instant(message.getWrittenBefore());
    unchanged += message.getUnchanged();
    for (RevertedKey key : message.getKeysList()) {
      RevertOutcome outcome = RevertOutcome.of(key.getOutcome());
      switch (outcome) {
        case RESTORED -> restored++;
        case DELETED -> deleted++;
        case UNCHANGED -> unchanged++;
        default ->
            skipped.add(
                new RevertPrefixResult.Skipped(
                    Responses.key(key.getKey()), outcome, key.getReason()));
      }
    }
  }

  private KindredException failed(KindredException error) {
    boolean isRejected = error.detail().isPresent() || error.code() == Status.Code.UNIMPLEMENTED;
    boolean wroteNothing =
        request.getDryRun() || writtenBefore == null && isRejected && error.attempts() <= 1;
    String advice =
        "the revert is incomplete, so run it again"
            + (writtenBefore == null ? ": " : " with writtenBefore " + writtenBefore + ": ");
    return new KindredException(
        (wroteNothing ? "" : advice) + error.getMessage(),
        error.code(),
        wroteNothing ? WriteOutcome.NOT_APPLIED : WriteOutcome.UNKNOWN,
        error.detail(),
        Optional.empty(),
        error.attempts(),
        error.endpoint(),
        error);
  }
}
