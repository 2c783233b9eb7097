package io.kindred.client;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientStreamTracer;
import io.grpc.Context;
import io.grpc.Deadline;
import io.grpc.Metadata;
import io.grpc.Status;
import io.kindred.v1.KeyValueServiceGrpc;
import io.kindred.v1.OperationResult;
import io.kindred.v1.PipelineRequest;
import io.kindred.v1.PipelineResponse;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;

/**
 * A short-lived stream that carries batched calls on an endpoint's main channel. The transport's
 * thread does the reading, so a busy callback executor can't delay the stream. It uses the
 * batcher's lock.
 */
final class BatchStream extends CallStream {

  /** Keeps a stream far below a proxy's idle timeout and a node's maximum connection age. */
  private static final long LIFETIME_NANOS = TimeUnit.SECONDS.toNanos(1);

  /** By default, nginx rejects a stream after 1 MB. */
  private static final int STREAM_BYTES_MAX = 512 << 10;

  private static final int MESSAGE_BYTES_MAX = 32 << 10;

  private final Batcher batcher;
  private final Channel channel;
  private final ScheduledExecutorService timer;
  private final Optional<String> token;
  private final long createdNanos;
  private int bytes;

  BatchStream(
      Batcher batcher,
      Channel channel,
      ScheduledExecutorService timer,
      Optional<String> token,
      long createdNanos) {
    super(batcher, timer, MESSAGE_BYTES_MAX);
    this.batcher = batcher;
    this.channel = channel;
    this.timer = timer;
    this.token = token;
    this.createdNanos = createdNanos;
  }

  /** Queues a call, unless it has another token or the client is closed. Requires the lock. */
  boolean offer(StreamedCall call, Optional<String> itsToken) {
    call.queuedOn(this);
    if (!token.equals(itsToken) || !add(call)) {
      return false;
    }
    bytes += call.bytes();
    if (bytes >= STREAM_BYTES_MAX) {
      retire();
    }
    return true;
  }

  /** Returns true if the stream accepts calls. Requires the lock. */
  boolean isOpen(long nowNanos) {
    // The timer that retires the stream is late after a process pause.
    return !isRetired() && nowNanos - createdNanos < LIFETIME_NANOS;
  }

  @Override
  ClientCall<PipelineRequest, PipelineResponse> rpc() {
    // Every call times out before this deadline, which only releases a stream to a frozen node.
    Deadline deadline =
        Deadline.after(batcher.settings().timeout().toNanos(), TimeUnit.NANOSECONDS)
            .offset(2 * LIFETIME_NANOS, TimeUnit.NANOSECONDS);
    timer.schedule(this::retire, LIFETIME_NANOS, TimeUnit.NANOSECONDS);
    // The stream must not inherit any caller's deadline, cancellation or values.
    Context previous = Context.ROOT.attach();
    try {
      ClientCall<PipelineRequest, PipelineResponse> rpc =
          channel.newCall(
              KeyValueServiceGrpc.getPipelineMethod(),
              CallOptions.DEFAULT
                  .withDeadline(deadline)
                  .withExecutor(Runnable::run)
                  .withOption(BearerToken.CHOSEN, token)
                  .withStreamTracerFactory(new InterceptorCheck()));
      rpc.start(this, new Metadata());
      rpc.request(Integer.MAX_VALUE);
      return rpc;
    } finally {
      Context.ROOT.detach(previous);
    }
  }

  @Override
  void responded(StreamedCall call, OperationResult result) {
    batcher.responded();
    if (result.getStatus().getCode() == Status.Code.UNAUTHENTICATED.value()) {
      // The node authenticated the stream earlier, so let the call present its token again.
      call.notExecuted(Status.UNAUTHENTICATED);
    } else {
      call.complete(result);
    }
  }

  @Override
  void dropped(int calls) {
    batcher.release(calls);
  }

  @Override
  void invalidResult() {
    batcher.pause();
  }

  @Override
  void ended(AttemptFailure failure, boolean healthy) {
    batcher.ended(this, healthy);
  }

  @Override
  void fail(List<StreamedCall> interrupted, List<StreamedCall> unsent, AttemptFailure end) {
    // The status may be about another call, so report a broken connection, which is retried.
    Status broken =
        Status.UNAVAILABLE
            .withDescription("the stream that carried the call ended: " + end.message())
            .withCause(end.cause().getCause());
    unsent.forEach(call -> call.notExecuted(broken));
    if (end.writeOutcome() == WriteOutcome.NOT_APPLIED) {
      // The node rejected the stream, or returned every result before it drained.
      interrupted.forEach(call -> call.notExecuted(broken));
    } else {
      interrupted.forEach(call -> call.abort(broken));
    }
    batcher.afterStream();
  }

  /**
   * Detects the interceptors that agents and telemetry libraries install on every channel, by the
   * tracers and headers that they add.
   */
  private final class InterceptorCheck extends ClientStreamTracer.Factory {
    @Override
    public ClientStreamTracer newClientStreamTracer(
        ClientStreamTracer.StreamInfo info, Metadata headers) {
      if (!info.getCallOptions().getStreamTracerFactories().stream().allMatch(this::isOwnTracer)
          || !headers.keys().stream().allMatch(this::isOwnHeader)) {
        batcher.intercepted();
      }
      return new ClientStreamTracer() {};
    }

    private boolean isOwnTracer(ClientStreamTracer.Factory factory) {
      return factory == this || factory instanceof ReceivedBytes;
    }

    private boolean isOwnHeader(String name) {
      return name.equals("authorization")
          ? token.isPresent()
          : name.equals("grpc-accept-encoding")
              || name.equals("grpc-timeout")
              || name.equals(ClusterChoice.HEADER.name())
              || name.equals(ExpectedIdentity.HEADER.name());
    }
  }
}
