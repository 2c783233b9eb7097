package io.kindred.client;

import io.grpc.CallOptions;
import io.grpc.ClientCall;
import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.kindred.v1.ItemStatus;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.stream.IntStream;

/**
 * Runs a batch across all of its attempts. Items succeed or fail independently. Each retry resends
 * only the retryable items, and final results are reported immediately.
 *
 * @param <Q> the request type
 * @param <R> the type of the streamed response for one item
 * @param <T> the result type of an item
 */
final class BatchOperation<Q, R, T> {

  /**
   * Describes how to encode and decode one kind of batch.
   *
   * @param <Q> the request type
   * @param <R> the type of the streamed response for one item
   * @param <T> the result type of an item
   * @param method the RPC method
   * @param request builds an attempt's request from the indexes of the pending items
   * @param index returns a response's position in the request
   * @param status returns the item's error, if any
   * @param decode returns the result of a successful item
   */
  record Kind<Q, R, T>(
      MethodDescriptor<Q, R> method,
      Function<List<Integer>, Q> request,
      Function<R, Integer> index,
      Function<R, Optional<ItemStatus>> status,
      Function<R, T> decode) {}

  private final Engine engine;
  private final Kind<Q, R, T> kind;
  private final Attempts whole;
  private final List<Attempts> items;
  private final Consumer<? super BatchItem<T>> onItem;
  private final Context context = Context.current();
  private final CompletableFuture<Void> result = new CompletableFuture<>();
  private final boolean[] done;

  /** The failures in the current attempt, indexed by item. */
  private final AttemptFailure[] failures;

  private boolean anyDone;
  private List<Integer> requested = List.of();
  private Endpoint endpoint;
  private Trace trace;
  private Monitor.Flight flight;
  private volatile ClientCall<Q, R> call;

  BatchOperation(
      Engine engine,
      Kind<Q, R, T> kind,
      Attempts whole,
      List<Attempts> items,
      Consumer<? super BatchItem<T>> onItem) {
    this.engine = engine;
    this.kind = kind;
    this.whole = whole;
    this.items = items;
    this.onItem = onItem;
    this.done = new boolean[items.size()];
    this.failures = new AttemptFailure[items.size()];
  }

  CompletableFuture<Void> start() {
    result.whenComplete(
        (nothing, error) -> {
          if (result.isCancelled()) {
            cancelCall();
          }
        });
    attempt();
    return result;
  }

  private void cancelCall() {
    ClientCall<Q, R> running = call;
    if (running != null) {
      running.cancel("canceled by the caller", null);
    }
  }

  private List<Integer> open() {
    return IntStream.range(0, done.length).filter(i -> !done[i]).boxed().toList();
  }

  private void attempt() {
    SentTracer tracer = new SentTracer();
    try {
      send(tracer);
    } catch (RuntimeException e) {
      if (flight != null) {
        flight.end();
      }
      String address = endpoint == null ? "" : endpoint.address();
      giveUp(AttemptFailure.ofThrown(e, tracer.sent(), address));
    }
  }

  private void send(SentTracer tracer) {
    if (trace == null) {
      trace = engine.trace();
    }
    if (result.isDone() || engine.postpones(whole, Context.current(), this::attempt)) {
      return;
    }
    endpoint = engine.choose(Optional.empty(), endpoint);
    requested = open();
    whole.begin();
    open().forEach(i -> items.get(i).begin());
    CallOptions options =
        CallOptions.DEFAULT
            .withDeadlineAfter(whole.remaining().toNanos(), TimeUnit.NANOSECONDS)
            .withStreamTracerFactory(tracer.factory());
    ClientCall<Q, R> next = endpoint.channel().newCall(kind.method(), options);
    long window = whole.isWrite() || !whole.hasMore() ? Monitor.NEVER : 0;
    flight = engine.pool().monitor().call(endpoint, window, () -> next.cancel("abandoned", null));
    next.start(new ResponseListener(next, tracer), trace.headers());
    call = next;
    if (result.isDone()) {
      cancelCall();
      return;
    }
    next.request(64);
    next.sendMessage(kind.request().apply(requested));
    next.halfClose();
  }

  private void received(R response) {
    int position = kind.index().apply(response);
    if (position < 0 || position >= requested.size()) {
      return;
    }
    int index = requested.get(position);
    if (done[index]) {
      return;
    }
    Optional<ItemStatus> status = kind.status().apply(response);
    if (status.isPresent()) {
      failures[index] = AttemptFailure.ofItem(status.get(), endpoint.address());
    } else {
      failures[index] = null;
      finish(index, new BatchItem.Success<>(index, kind.decode().apply(response)));
    }
  }

  private void finish(int index, BatchItem<T> item) {
    done[index] = true;
    anyDone = true;
    onItem.accept(item);
  }

  private void ended(Status status, Metadata trailers, boolean sent) {
    if (result.isDone()) {
      return;
    }
    if (context.isCancelled() && status.getCode() == Status.Code.CANCELLED) {
      cancelled(sent);
      return;
    }
    Status end =
        status.isOk() ? Status.INTERNAL.withDescription("the server omitted a batch item") : status;
    AttemptFailure failure = AttemptFailure.ofCall(end, trailers, sent, endpoint.address());
    Optional<Duration> wait =
        status.isOk() || hasAnyResponse() ? failItems(failure) : failAll(failure);
    if (result.isDone()) {
      return;
    }
    if (wait.isEmpty()) {
      result.complete(null);
    } else if (!engine.later(wait.get(), context, this::attemptAgain)) {
      giveUp(failure);
    }
  }

  /** Fails every pending item. Each item's write outcome is based on that item's own attempts. */
  private void giveUp(AttemptFailure failure) {
    if (!anyDone) {
      result.completeExceptionally(whole.finallyFailed(failure));
      return;
    }
    for (int i : open()) {
      finish(i, new BatchItem.Failure<>(i, items.get(i).finallyFailed(failure)));
    }
    result.complete(null);
  }

  private boolean hasAnyResponse() {
    return anyDone || Arrays.stream(failures).anyMatch(Objects::nonNull);
  }

  /** Retries or fails the whole batch after an RPC has failed without returning any items. */
  private Optional<Duration> failAll(AttemptFailure failure) {
    open().forEach(i -> items.get(i).failed(failure));
    Optional<Duration> wait = whole.failed(failure);
    if (wait.isEmpty()) {
      result.completeExceptionally(whole.exception(failure));
    }
    return wait;
  }

  /** Fails the items that can't be retried and returns the delay before retrying the rest. */
  private Optional<Duration> failItems(AttemptFailure callFailure) {
    Duration longest = null;
    boolean overQuota = false;
    for (int i : open()) {
      AttemptFailure failure = failures[i] == null ? callFailure : failures[i];
      failures[i] = null;
      whole.note(failure);
      overQuota |= failure.overQuota();
      Optional<Duration> wait = items.get(i).failed(failure);
      if (wait.isEmpty()) {
        finish(i, new BatchItem.Failure<>(i, items.get(i).exception(failure)));
      } else if (longest == null || longest.compareTo(wait.get()) < 0) {
        longest = wait.get();
      }
    }
    if (overQuota) {
      whole.throttled();
    }
    return Optional.ofNullable(longest);
  }

  private void cancelled(boolean sent) {
    result.completeExceptionally(whole.cancelled(sent || anyDone, endpoint.address()));
  }

  private void attemptAgain() {
    if (result.isDone()) {
      return;
    }
    if (context.isCancelled()) {
      cancelled(false);
      return;
    }
    attempt();
  }

  /** Listens to the response stream of one attempt. */
  private final class ResponseListener extends ClientCall.Listener<R> {
    private final ClientCall<Q, R> stream;
    private final SentTracer tracer;

    ResponseListener(ClientCall<Q, R> stream, SentTracer tracer) {
      this.stream = stream;
      this.tracer = tracer;
    }

    @Override
    public void onMessage(R response) {
      try {
        received(response);
      } catch (RuntimeException e) {
        result.completeExceptionally(e);
        stream.cancel("failed to deliver a batch item to the caller", e);
        return;
      }
      stream.request(1);
    }

    @Override
    public void onClose(Status status, Metadata trailers) {
      flight.end();
      if (status.isOk()) {
        endpoint.health().progressed(System.nanoTime());
      }
      ended(flight.explain(status), trailers, tracer.sent());
    }
  }
}
