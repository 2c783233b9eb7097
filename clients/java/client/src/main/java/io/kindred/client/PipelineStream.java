package io.kindred.client;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.Status;
import io.kindred.v1.KeyValueServiceGrpc;
import io.kindred.v1.OperationResult;
import io.kindred.v1.PipelineRequest;
import io.kindred.v1.PipelineResponse;
import java.util.List;
import java.util.concurrent.Future;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;

/**
 * A pipeline's long-lived stream to one node, on one of its {@link StreamConnections}. It delivers
 * results on the client's executor, one after another.
 *
 * <p>Its calls share one timer and one flight in the {@link Monitor}, because separate ones would
 * add much to the CPU time of each call.
 */
final class PipelineStream extends CallStream {

  /** The server accepts 4 MiB, but smaller messages give a steadier flow of responses. */
  private static final int MESSAGE_BYTES_MAX = 1 << 20;

  /** How often to check for calls that have passed their deadline without a response. */
  private static final long SWEEP_MILLIS = 50;

  /** A stream is replaced if a call times out after the stream has been silent for this long. */
  private static final long SILENCE_NANOS_MIN = TimeUnit.SECONDS.toNanos(1);

  private final StreamConnections.Lease lease;
  private final Monitor.Flight flight;
  private final BearerToken.Sent token = new BearerToken.Sent();
  private ClientCall<PipelineRequest, PipelineResponse> rpc;
  private volatile Future<?> sweeper;

  /** When the last result arrived, or when the stream was opened. */
  private volatile long respondedNanos = System.nanoTime();

  /** Explains why the stream accepts no more calls. */
  private volatile Status rejection = Status.UNAVAILABLE.withDescription("the client is closed");

  private PipelineStream(Engine engine, Endpoint endpoint) {
    super(new Object(), engine.timer(), MESSAGE_BYTES_MAX);
    this.lease = endpoint.streams().lease();
    this.flight = engine.pool().monitor().stream(endpoint, false, this::abandonMovable);
  }

  /**
   * Opens a stream on this thread, because fetching a token may block. The stream runs in the root
   * context, so that it outlives the first caller's context.
   */
  static PipelineStream open(Engine engine, Endpoint endpoint) {
    PipelineStream stream = new PipelineStream(engine, endpoint);
    try {
      Context.ROOT.run(() -> stream.start(engine.timer()));
      return stream;
    } catch (RuntimeException e) {
      stream.release();
      throw e;
    }
  }

  private void start(ScheduledExecutorService timer) {
    sweeper =
        timer.scheduleWithFixedDelay(
            this::sweep, SWEEP_MILLIS, SWEEP_MILLIS, TimeUnit.MILLISECONDS);
    CallOptions options = CallOptions.DEFAULT.withOption(BearerToken.SENT, token);
    rpc = lease.channel().newCall(KeyValueServiceGrpc.getPipelineMethod(), options);
    rpc.start(this, new Metadata());
    // The pipeline's limit on operations in flight also limits the responses.
    rpc.request(Integer.MAX_VALUE);
  }

  /** Queues a call, or fails its attempt if the stream accepts no more. */
  void send(StreamedCall call) {
    call.queuedOn(this);
    if (!add(call)) {
      call.notExecuted(rejection);
    }
  }

  private void sweep() {
    long now = System.nanoTime();
    List<StreamedCall> calls = calls();
    if (now - respondedNanos >= SILENCE_NANOS_MIN
        && calls.stream().anyMatch(call -> call.isDue(now))) {
      // A proxy keeps a frozen node's stream open, but may send a new stream to another node.
      rejection = Monitor.UNRESPONSIVE;
      retire();
    }
    calls.forEach(call -> call.expireIfDue(now));
    // A frozen node doesn't end a retired stream, which would keep this timer running.
    if (isRetired() && calls().isEmpty()) {
      sweeper.cancel(false);
    }
  }

  private void abandonMovable() {
    for (StreamedCall call : calls()) {
      if (call.isMovable()) {
        call.abort(Monitor.UNRESPONSIVE);
      }
    }
  }

  @Override
  ClientCall<PipelineRequest, PipelineResponse> rpc() {
    return rpc;
  }

  @Override
  void responded(StreamedCall call, OperationResult result) {
    respondedNanos = System.nanoTime();
    if (result.getStatus().getCode() == Status.Code.UNAUTHENTICATED.value() && token.isRenewed()) {
      rejection =
          Status.UNAVAILABLE.withDescription("the stream was opened with an outdated token");
      retire();
      call.notExecuted(rejection);
    } else {
      call.completeOnThisThread(result);
    }
  }

  @Override
  void ended(AttemptFailure failure, boolean healthy) {
    rejection =
        Status.UNAVAILABLE.withDescription(
            "the stream ended before the operation was sent: " + failure.message());
  }

  @Override
  void fail(List<StreamedCall> interrupted, List<StreamedCall> unsent, AttemptFailure end) {
    release();
    interrupted.forEach(call -> call.interrupt(Status.fromThrowable(end.cause())));
    unsent.forEach(call -> call.notExecuted(rejection));
  }

  private void release() {
    lease.release();
    flight.end();
    if (sweeper != null) {
      sweeper.cancel(false);
    }
  }
}
