package io.kindred.client;

import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.kindred.v1.GetOperationRequest;
import io.kindred.v1.GetOperationResponse;
import io.kindred.v1.LongRunning;
import io.kindred.v1.OperationServiceGrpc;
import io.kindred.v1.StartDeleteRequest;
import io.kindred.v1.StartDeleteResponse;
import io.kindred.v1.WatchOperationRequest;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.UnaryOperator;

/** Starts a range deletion on one node, and follows it there until the deletion ends. */
final class RangeDeletion {

  private final Engine engine;
  private Endpoint node;
  private LongRunning operation;

  private RangeDeletion(Engine engine) {
    this.engine = engine;
  }

  static DeletePrefixResult run(Engine engine, KeyRange range, boolean local) {
    RangeDeletion deletion = new RangeDeletion(engine);
    StartDeleteRequest.Builder request =
        StartDeleteRequest.newBuilder()
            .setRange(range.toMessage())
            .setWholeBucket(range.isWholeBucket());
    deletion.start((local ? request.setLocal(true) : request).build());
    return deletion.finish();
  }

  /** A node limits its range deletions, so this may wait for an earlier one to end. */
  private void start(StartDeleteRequest request) {
    for (int round = 0; operation == null; round++) {
      try {
        operation = Blocking.call(() -> send(request));
      } catch (KindredException e) {
        if (e.reason() != ErrorReason.OPERATION_RUNNING) {
          throw e;
        }
        Blocking.pause(round, WriteOutcome.NOT_APPLIED);
      }
    }
  }

  private CompletableFuture<LongRunning> send(StartDeleteRequest request) {
    UnaryOperation<StartDeleteRequest, StartDeleteResponse, LongRunning> call =
        new UnaryOperation<>(
            engine,
            OperationServiceGrpc.getStartDeleteMethod(),
            request,
            UnaryOperator.identity(),
            Optional.empty(),
            engine.newSingleWrite(),
            StartDeleteResponse::getOperation);
    return call.start().whenComplete((started, error) -> node = call.endpoint());
  }

  private DeletePrefixResult finish() {
    for (int round = 0; isRunning() && !follow(); round++) {
      Blocking.pause(round, WriteOutcome.UNKNOWN);
      poll();
    }
    long deleted = operation.getCountersOrDefault("keys_deleted", 0);
    long left = operation.getCountersOrDefault("keys_left", 0);
    String progress = " after deleting " + deleted + " keys";
    if (operation.hasError()) {
      throw incomplete(
          Status.fromCodeValue(operation.getError().getCode()).getCode(),
          "failed" + progress + ": " + operation.getError().getMessage(),
          null);
    }
    if (operation.getState() != LongRunning.State.STATE_DONE) {
      throw incomplete(Status.Code.ABORTED, "was canceled" + progress, null);
    }
    if (left > 0) {
      throw incomplete(
          Status.Code.ABORTED,
          "ended" + progress + ", but " + left + " keys could not be deleted",
          null);
    }
    return new DeletePrefixResult(deleted, operation.getCountersOrDefault("keys_skipped", 0));
  }

  private boolean isRunning() {
    return operation.getState() == LongRunning.State.STATE_RUNNING;
  }

  /**
   * Returns true if the operation ends within one timeout. After a failure, a poll finds out why.
   */
  private boolean follow() {
    try {
      OperationServiceGrpc.newBlockingStub(node.channel())
          .withDeadlineAfter(engine.timeoutNow().toNanos(), TimeUnit.NANOSECONDS)
          .watchOperation(WatchOperationRequest.newBuilder().setId(operation.getId()).build())
          .forEachRemaining(update -> operation = update.getOperation());
    } catch (StatusRuntimeException interrupted) {
      return false;
    }
    return !isRunning();
  }

  private void poll() {
    GetOperationRequest request = GetOperationRequest.newBuilder().setId(operation.getId()).build();
    try {
      GetOperationResponse response =
          Blocking.call(
              () -> engine.readFrom(node, OperationServiceGrpc.getGetOperationMethod(), request));
      operation = response.getOperation();
    } catch (KindredException e) {
      throw incomplete(e.code(), "started, but its progress is unknown: " + e.getMessage(), e);
    }
  }

  private KindredException incomplete(Status.Code code, String problem, Throwable cause) {
    return new KindredException(
        "the range deletion " + problem + "; run it again to delete the remaining keys",
        code,
        WriteOutcome.UNKNOWN,
        Optional.empty(),
        Optional.empty(),
        1,
        node.address(),
        cause);
  }
}
