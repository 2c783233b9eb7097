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
import java.util.ArrayDeque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.stream.Stream;

/**
 * A short-lived pipeline stream that carries batched calls on an endpoint's main channel. Unlike a
 * {@link PipelineStream}, it leaves timeouts and retries to the calls.
 *
 * <p>The client's timer thread does all the writing, and the transport's thread does the reading,
 * so a busy callback executor can't delay the stream. The batcher's lock guards the mutable fields,
 * and is never held during a call into gRPC.
 */
final class BatchStream extends ClientCall.Listener<PipelineResponse> {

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
  private final Queue<BatchedCall> queue = new ArrayDeque<>();
  private final Map<Long, BatchedCall> sent = new HashMap<>();
  private long lastId;
  private int bytes;
  private boolean writeScheduled;

  /** True if the stream accepts no more calls. */
  private boolean retired;

  private boolean halfClosed;
  private boolean ended;

  /** Only the timer thread uses the call. It is null until the first write. */
  private ClientCall<PipelineRequest, PipelineResponse> call;

  BatchStream(
      Batcher batcher,
      Channel channel,
      ScheduledExecutorService timer,
      Optional<String> token,
      long createdNanos) {
    this.batcher = batcher;
    this.channel = channel;
    this.timer = timer;
    this.token = token;
    this.createdNanos = createdNanos;
  }

  /** Queues a call, unless it has another token or the client is closed. Requires the lock. */
  boolean add(BatchedCall added, Optional<String> itsToken) {
    if (!token.equals(itsToken) || !wake()) {
      return false;
    }
    added.queuedOn(this);
    queue.add(added);
    bytes += added.bytes();
    retired = bytes >= STREAM_BYTES_MAX;
    return true;
  }

  /** Returns true if the stream accepts calls. Requires the lock. */
  boolean isOpen(long nowNanos) {
    // The timer that retires the stream is late after a process pause.
    return !retired && nowNanos - createdNanos < LIFETIME_NANOS;
  }

  /** Has the writer cancel a retired stream if none of its calls is waiting for a result. */
  void checkAbandoned() {
    synchronized (batcher) {
      if (retired) {
        wake();
      }
    }
  }

  /** Counts the stream as failed, because it returned a result that doesn't match its call. */
  void invalidResult() {
    batcher.pause();
  }

  /** Makes later calls open a new stream. This stream finishes the calls that it has. */
  void retire() {
    synchronized (batcher) {
      retired = true;
      wake();
    }
  }

  /** Schedules a write, and returns false if the client is closed. Requires the lock. */
  private boolean wake() {
    if (!writeScheduled && !ended) {
      try {
        timer.execute(this::write);
      } catch (RejectedExecutionException clientClosed) {
        // Closing the client also ends the stream, which completes any queued calls.
        return false;
      }
      writeScheduled = true;
    }
    return true;
  }

  private void write() {
    try {
      if (call == null) {
        // The stream must not inherit any caller's deadline, cancellation or values.
        Context.ROOT.run(this::open);
      }
      if (isAbandoned()) {
        // Keep the node from starting calls that no caller waits for. The endpoint isn't at fault.
        end(Status.CANCELLED, new Metadata(), true);
        call.cancel("every call on the stream was canceled or timed out", null);
      } else {
        writeMessage();
      }
    } catch (RuntimeException e) {
      end(Status.fromThrowable(e).augmentDescription(e.toString()), new Metadata(), false);
      if (call != null) {
        call.cancel("the stream could not be written", e);
      }
    }
  }

  private void open() {
    // Every call times out before this deadline, which only releases a stream to a frozen node.
    Deadline deadline =
        Deadline.after(batcher.settings().timeout().toNanos(), TimeUnit.NANOSECONDS)
            .offset(2 * LIFETIME_NANOS, TimeUnit.NANOSECONDS);
    timer.schedule(this::retire, LIFETIME_NANOS, TimeUnit.NANOSECONDS);
    call =
        channel.newCall(
            KeyValueServiceGrpc.getPipelineMethod(),
            CallOptions.DEFAULT
                .withDeadline(deadline)
                .withExecutor(Runnable::run)
                .withOption(BearerToken.CHOSEN, token)
                .withStreamTracerFactory(new InterceptorCheck()));
    call.start(this, new Metadata());
    call.request(Integer.MAX_VALUE);
  }

  private boolean isAbandoned() {
    synchronized (batcher) {
      return retired
          && sent.size() + queue.size() > 0
          && Stream.concat(sent.values().stream(), queue.stream()).allMatch(BatchedCall::isDone);
    }
  }

  /** Sends the next message. From then on, its calls count as sent. */
  private void writeMessage() {
    synchronized (batcher) {
      // Clear this first, so that onReady schedules a write if the stream isn't ready yet.
      writeScheduled = false;
    }
    boolean ready = call.isReady();
    PipelineRequest.Builder message = PipelineRequest.newBuilder();
    boolean last;
    synchronized (batcher) {
      int size = 0;
      while (ready && size < MESSAGE_BYTES_MAX && !queue.isEmpty()) {
        BatchedCall next = queue.remove();
        if (next.markSent()) {
          sent.put(++lastId, next);
          message.addOperations(next.message(lastId));
          size += next.bytes();
        } else {
          batcher.release(1);
        }
      }
      last = retired && !halfClosed && !ended && queue.isEmpty();
      halfClosed |= last;
      if (ready && !queue.isEmpty()) {
        wake();
      }
    }
    if (message.getOperationsCount() > 0) {
      call.sendMessage(message.build());
    }
    if (last) {
      call.halfClose();
    }
  }

  @Override
  public void onReady() {
    synchronized (batcher) {
      if (!queue.isEmpty()) {
        wake();
      }
    }
  }

  @Override
  public void onMessage(PipelineResponse response) {
    for (OperationResult result : response.getResultsList()) {
      BatchedCall finished;
      synchronized (batcher) {
        finished = sent.remove(result.getId());
        if (finished == null) {
          continue;
        }
        batcher.responded();
      }
      finished.complete(result);
    }
    checkAbandoned();
  }

  @Override
  public void onClose(Status status, Metadata trailers) {
    boolean complete;
    synchronized (batcher) {
      complete = status.isOk() && halfClosed && sent.isEmpty();
    }
    end(status, trailers, complete);
  }

  /** Completes the calls that have no result. */
  private void end(Status status, Metadata trailers, boolean healthy) {
    List<BatchedCall> interrupted;
    List<BatchedCall> unsent;
    synchronized (batcher) {
      if (ended) {
        return;
      }
      batcher.ended(this, healthy);
      batcher.release(sent.size() + queue.size());
      interrupted = List.copyOf(sent.values());
      unsent = List.copyOf(queue);
      sent.clear();
      queue.clear();
      retired = true;
      ended = true;
    }
    unsent.forEach(BatchedCall::sendAlone);
    if (interrupted.isEmpty()) {
      return;
    }
    AttemptFailure failure = failure(status, trailers);
    if (failure.writeOutcome() == WriteOutcome.NOT_APPLIED) {
      // The node rejected the stream, or returned every result before it drained.
      interrupted.forEach(BatchedCall::sendAlone);
      return;
    }
    // The status may be about another call, so report a broken connection, which is retried.
    Status broken =
        Status.UNAVAILABLE
            .withDescription("the stream that carried the call ended: " + failure.message())
            .withCause(status.getCause());
    interrupted.forEach(each -> each.abort(broken));
  }

  private static AttemptFailure failure(Status status, Metadata trailers) {
    try {
      return AttemptFailure.ofCall(status, trailers, true, "");
    } catch (IllegalArgumentException malformedTrailers) {
      // The calls must still complete. Without a detail, their outcome is unknown.
      return AttemptFailure.ofCall(status, new Metadata(), true, "");
    }
  }

  /**
   * Detects the interceptors that agents and telemetry libraries install on every channel, by the
   * tracers and headers that they add.
   */
  private final class InterceptorCheck extends ClientStreamTracer.Factory {
    @Override
    public ClientStreamTracer newClientStreamTracer(
        ClientStreamTracer.StreamInfo info, Metadata headers) {
      if (info.getCallOptions().getStreamTracerFactories().size() > 1
          || !headers.keys().stream().allMatch(this::isOwnHeader)) {
        batcher.intercepted();
      }
      return new ClientStreamTracer() {};
    }

    private boolean isOwnHeader(String name) {
      return name.equals("authorization")
          ? token.isPresent()
          : name.equals("grpc-accept-encoding") || name.equals("grpc-timeout");
    }
  }
}
