package io.kindred.client;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.Status;
import io.kindred.v1.ItemStatus;
import io.kindred.v1.KeyValueServiceGrpc;
import io.kindred.v1.OperationResult;
import io.kindred.v1.PipelineRequest;
import io.kindred.v1.PipelineResponse;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * A pipeline's stream to one node. One thread writes at a time. Operations that are queued during a
 * write go into the next message, so batches grow with the load.
 */
final class PipelineStream {

  private static final int GROUP_OPERATIONS_MAX = 1_000;
  private static final int GROUP_BYTES_MAX = 1 << 20;

  /** The number of response messages to request in advance. */
  private static final int RESPONSES_AHEAD = 64;

  /** Receives notifications about ended streams and failed operations. */
  interface Owner {
    void ended(PipelineStream stream);

    void failed(PipelinedOperation<?> operation, AttemptFailure failure);

    void interrupted(PipelinedOperation<?> operation, AttemptFailure end);
  }

  private final Endpoint endpoint;
  private final StreamConnections.Lease lease;
  private final Monitor.Flight flight;
  private final Executor executor;
  private final Owner owner;
  private final SentTracer tracer = new SentTracer();
  private final ClientCall<PipelineRequest, PipelineResponse> call;
  private final Queue<PipelinedOperation<?>> queue = new ConcurrentLinkedQueue<>();
  private final Map<Long, PipelinedOperation<?>> pending = new ConcurrentHashMap<>();

  /** The number of calls to {@link #wake} that the write loop has not handled yet. */
  private final AtomicInteger wanted = new AtomicInteger();

  private final BearerToken.Sent token = new BearerToken.Sent();

  private long nextId;
  private volatile AttemptFailure end;

  /**
   * True if the access token has changed since the stream was opened. The stream then closes as
   * soon as it has no pending operations.
   */
  private volatile boolean leaving;

  private PipelineStream(
      Endpoint endpoint,
      StreamConnections.Lease lease,
      Monitor.Flight flight,
      Executor executor,
      Owner owner) {
    this.endpoint = endpoint;
    this.executor = executor;
    this.owner = owner;
    this.lease = lease;
    this.flight = flight;
    this.call =
        lease
            .channel()
            .newCall(
                KeyValueServiceGrpc.getPipelineMethod(),
                CallOptions.DEFAULT
                    .withStreamTracerFactory(tracer.factory())
                    .withOption(BearerToken.SENT, token));
  }

  /** Opens a stream in the root context, so that it outlives the first caller's context. */
  static PipelineStream open(Endpoint endpoint, Monitor monitor, Executor executor, Owner owner) {
    StreamConnections.Lease lease = endpoint.streams().lease();
    Monitor.Flight flight = monitor.stream(endpoint, Monitor.NEVER, () -> {});
    Context previous = Context.ROOT.attach();
    try {
      PipelineStream stream = new PipelineStream(endpoint, lease, flight, executor, owner);
      stream.call.start(stream.new Results(), new Metadata());
      stream.call.request(RESPONSES_AHEAD);
      return stream;
    } catch (RuntimeException e) {
      lease.release();
      flight.end();
      throw e;
    } finally {
      Context.ROOT.detach(previous);
    }
  }

  Endpoint endpoint() {
    return endpoint;
  }

  /**
   * Queues an operation.
   *
   * @return false if the stream has ended and the caller must use another
   */
  boolean send(PipelinedOperation<?> operation) {
    queue.add(operation);
    if (end != null && queue.remove(operation)) {
      return false;
    }
    wake();
    return true;
  }

  /** Closes the sending side. All operations must have completed. */
  void halfClose() {
    call.halfClose();
  }

  private void wake() {
    if (wanted.getAndIncrement() > 0) {
      return;
    }
    try {
      executor.execute(this::write);
    } catch (RejectedExecutionException closed) {
      // The client was closed while the pipeline was still open. Write on this thread so that the
      // queued operations fail.
      write();
    }
  }

  private void write() {
    int seen = wanted.get();
    do {
      while (end == null && call.isReady() && !queue.isEmpty()) {
        call.sendMessage(group());
      }
      if (end != null) {
        failPending(end);
      }
      seen = wanted.addAndGet(-seen);
    } while (seen != 0);
  }

  private PipelineRequest group() {
    PipelineRequest.Builder group = PipelineRequest.newBuilder();
    int bytes = 0;
    while (group.getOperationsCount() < GROUP_OPERATIONS_MAX) {
      PipelinedOperation<?> next = queue.peek();
      if (next == null || (bytes > 0 && bytes + next.bytes() > GROUP_BYTES_MAX)) {
        break;
      }
      // poll() may not return the operation that peek() did, because send() removes its operation
      // from the queue if the stream has ended.
      PipelinedOperation<?> operation = queue.poll();
      if (operation == null) {
        break;
      }
      if (operation.isDone()) {
        continue;
      }
      long id = nextId++;
      pending.put(id, operation);
      bytes += operation.bytes();
      group.addOperations(operation.message(id));
    }
    return group.build();
  }

  private void onResult(OperationResult result) {
    PipelinedOperation<?> operation = pending.remove(result.getId());
    if (operation == null) {
      return;
    }
    Optional<ItemStatus> status =
        result.hasStatus()
            ? Optional.of(result.getStatus())
            : Responses.typeMismatch(result.getGet());
    if (status.isPresent()
        && status.get().getCode() == Status.Code.UNAUTHENTICATED.value()
        && token.isRenewed()) {
      leaving = true;
      owner.ended(this);
      owner.failed(operation, notSent("the stream was opened with an outdated token"));
    } else if (status.isPresent()) {
      owner.failed(operation, AttemptFailure.ofItem(status.get(), endpoint.address()));
    } else {
      operation.succeed(result);
    }
    if (leaving && pending.isEmpty() && queue.isEmpty()) {
      call.cancel("the token was rotated", null);
    }
  }

  private AttemptFailure notSent(String why) {
    return AttemptFailure.ofCall(
        Status.UNAVAILABLE.withDescription(why), new Metadata(), false, endpoint.address());
  }

  private void failPending(AttemptFailure failure) {
    List<PipelinedOperation<?>> sent = List.copyOf(pending.values());
    pending.clear();
    List<PipelinedOperation<?>> unsent = new ArrayList<>();
    for (PipelinedOperation<?> next = queue.poll(); next != null; next = queue.poll()) {
      unsent.add(next);
    }
    owner.ended(this);
    sent.forEach(operation -> owner.interrupted(operation, failure));
    // These operations were never sent, so they can't have caused the stream to end.
    AttemptFailure unsentFailure =
        notSent("the stream ended before the operation was sent: " + failure.message());
    unsent.forEach(operation -> owner.failed(operation, unsentFailure));
  }

  private final class Results extends ClientCall.Listener<PipelineResponse> {
    @Override
    public void onReady() {
      wake();
    }

    @Override
    public void onMessage(PipelineResponse response) {
      call.request(1);
      response.getResultsList().forEach(PipelineStream.this::onResult);
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
      lease.release();
      flight.end();
      Status failed =
          status.isOk()
              ? Status.UNAVAILABLE.withDescription("the server ended the pipeline")
              : status;
      end = AttemptFailure.ofCall(failed, trailers, tracer.sent(), endpoint.address());
      wake();
    }
  }
}
