package io.kindred.client;

import io.grpc.ClientCall;
import io.grpc.Metadata;
import io.grpc.Status;
import io.kindred.v1.OperationResult;
import io.kindred.v1.PipelineRequest;
import io.kindred.v1.PipelineResponse;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Queue;
import java.util.concurrent.Executor;
import java.util.concurrent.RejectedExecutionException;
import java.util.stream.Stream;

/**
 * One {@code Pipeline} RPC, which carries the attempts of automatic batching or of an explicit
 * pipeline. It leaves timeouts and retries to the calls. Calls that are queued during a write go
 * into the next message, so messages grow with the load.
 *
 * <p>The client's timer thread does all the writing, so a busy callback executor can't delay it.
 * The lock guards the mutable fields, and is never held during a call into gRPC.
 */
abstract class CallStream extends ClientCall.Listener<PipelineResponse> {

  /** The server's limit for one message. */
  private static final int MESSAGE_OPERATIONS_MAX = 1_000;

  private final Object lock;
  private final Executor timer;
  private final int messageBytesMax;
  private final Queue<StreamedCall> queue = new ArrayDeque<>();
  private final Map<Long, StreamedCall> sent = new HashMap<>();
  private long lastId;
  private boolean writeScheduled;

  /** True if the stream accepts no more calls. */
  private volatile boolean retired;

  private boolean halfClosed;
  private boolean ended;

  /** Only the timer thread uses the RPC. It is null until the first write. */
  private ClientCall<PipelineRequest, PipelineResponse> rpc;

  CallStream(Object lock, Executor timer, int messageBytesMax) {
    this.lock = lock;
    this.timer = timer;
    this.messageBytesMax = messageBytesMax;
  }

  /** Returns the started RPC, with this object as its listener. The first write calls it. */
  abstract ClientCall<PipelineRequest, PipelineResponse> rpc();

  /** Delivers a call's result. */
  abstract void responded(StreamedCall call, OperationResult result);

  /**
   * Records the end of the stream while the lock is held, before any of its calls can be retried.
   *
   * @param healthy true if the stream returned every result, or if the client canceled it
   */
  abstract void ended(AttemptFailure failure, boolean healthy);

  /** Completes the calls that the end of the stream has left without a result. */
  abstract void fail(List<StreamedCall> interrupted, List<StreamedCall> unsent, AttemptFailure end);

  /** Records that some calls will never get a result. The lock is held. */
  void dropped(int calls) {}

  /** Records that the stream returned a result that doesn't match its call. */
  void invalidResult() {}

  /** Queues a call, unless the stream is retired or the client is closed. */
  final boolean add(StreamedCall call) {
    synchronized (lock) {
      if (retired || !wake()) {
        return false;
      }
      queue.add(call);
      return true;
    }
  }

  /** Returns a copy of the calls that are queued or have no result yet. */
  final List<StreamedCall> calls() {
    synchronized (lock) {
      List<StreamedCall> calls = new ArrayList<>(sent.values());
      calls.addAll(queue);
      return calls;
    }
  }

  final boolean isRetired() {
    return retired;
  }

  /** Makes later calls open a new stream. This stream finishes the calls that it has. */
  final void retire() {
    synchronized (lock) {
      retired = true;
      wake();
    }
  }

  /** Has the writer cancel a retired stream if none of its calls is waiting for a result. */
  final void checkAbandoned() {
    synchronized (lock) {
      if (retired) {
        wake();
      }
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
      if (rpc == null) {
        rpc = rpc();
      }
      if (isAbandoned()) {
        // Keep the node from starting calls that no caller waits for. The endpoint isn't at fault.
        end(Status.CANCELLED, new Metadata(), true);
        rpc.cancel("every call on the stream was canceled or timed out", null);
      } else {
        writeMessage();
      }
    } catch (RuntimeException e) {
      end(Status.fromThrowable(e).augmentDescription(e.toString()), new Metadata(), false);
      if (rpc != null) {
        rpc.cancel("the stream could not be written", e);
      }
    }
  }

  private boolean isAbandoned() {
    synchronized (lock) {
      return retired
          && sent.size() + queue.size() > 0
          && Stream.concat(sent.values().stream(), queue.stream()).allMatch(StreamedCall::isDone);
    }
  }

  /** Sends the next message. From then on, its calls count as sent. */
  private void writeMessage() {
    synchronized (lock) {
      // Clear this first, so that onReady schedules a write if the stream isn't ready yet.
      writeScheduled = false;
    }
    boolean ready = rpc.isReady();
    PipelineRequest.Builder message = PipelineRequest.newBuilder();
    List<StreamedCall> skipped = new ArrayList<>();
    boolean last;
    synchronized (lock) {
      int bytes = 0;
      // Drop finished calls even if the stream isn't ready, or a frozen node would fill the queue.
      while (!queue.isEmpty() && (queue.element().isDone() || (ready && fits(message, bytes)))) {
        StreamedCall next = queue.remove();
        if (next.markSent()) {
          sent.put(++lastId, next);
          message.addOperations(next.message(lastId));
          bytes += next.bytes();
        } else {
          dropped(1);
          skipped.add(next);
        }
      }
      last = retired && !halfClosed && !ended && queue.isEmpty();
      halfClosed |= last;
      if (ready && !queue.isEmpty()) {
        wake();
      }
    }
    // A pipeline's sweep no longer finds these calls.
    skipped.forEach(call -> call.expireIfDue(System.nanoTime()));
    if (message.getOperationsCount() > 0) {
      rpc.sendMessage(message.build());
    }
    if (last) {
      rpc.halfClose();
    }
  }

  /** Returns true if the next call fits in the message. A large one gets a message of its own. */
  private boolean fits(PipelineRequest.Builder message, int bytes) {
    return message.getOperationsCount() < MESSAGE_OPERATIONS_MAX
        && (bytes == 0 || bytes + queue.element().bytes() <= messageBytesMax);
  }

  @Override
  public final void onReady() {
    synchronized (lock) {
      if (!queue.isEmpty()) {
        wake();
      }
    }
  }

  @Override
  public final void onMessage(PipelineResponse response) {
    for (OperationResult result : response.getResultsList()) {
      StreamedCall finished;
      synchronized (lock) {
        finished = sent.remove(result.getId());
      }
      if (finished != null) {
        responded(finished, result);
      }
    }
    checkAbandoned();
  }

  @Override
  public final void onClose(Status status, Metadata trailers) {
    boolean complete;
    synchronized (lock) {
      complete = status.isOk() && halfClosed && sent.isEmpty();
    }
    Status early = Status.UNAVAILABLE.withDescription("the server ended the pipeline");
    end(status.isOk() ? early : status, trailers, complete);
  }

  private void end(Status status, Metadata trailers, boolean healthy) {
    AttemptFailure failure = failure(status, trailers);
    List<StreamedCall> interrupted;
    List<StreamedCall> unsent;
    synchronized (lock) {
      if (ended) {
        return;
      }
      ended(failure, healthy);
      dropped(sent.size() + queue.size());
      interrupted = List.copyOf(sent.values());
      unsent = List.copyOf(queue);
      sent.clear();
      queue.clear();
      retired = true;
      ended = true;
    }
    fail(interrupted, unsent, failure);
  }

  private static AttemptFailure failure(Status status, Metadata trailers) {
    try {
      return AttemptFailure.ofCall(status, trailers, true, "");
    } catch (IllegalArgumentException malformedTrailers) {
      // The calls must still complete. Without a detail, their outcome is unknown.
      return AttemptFailure.ofCall(status, new Metadata(), true, "");
    }
  }
}
