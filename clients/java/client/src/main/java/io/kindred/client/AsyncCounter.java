package io.kindred.client;

import io.grpc.Context;
import io.grpc.Contexts;
import java.math.BigInteger;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.Queue;
import java.util.concurrent.CompletableFuture;
import java.util.function.LongConsumer;
import java.util.function.LongFunction;

/**
 * A CRDT counter. Concurrent additions are never lost.
 *
 * <p>At most one request is in flight. Additions made during that request are combined into the
 * next one, so share this object among threads. Each addition still returns the value right after
 * its own amount.
 */
public final class AsyncCounter {

  private static final BigInteger SMALLEST = BigInteger.valueOf(Long.MIN_VALUE);
  private static final BigInteger LARGEST = BigInteger.valueOf(Long.MAX_VALUE);

  private final AsyncDataTypes field;

  /** Sends one request that adds the given amount to the counter. */
  private final LongFunction<CompletableFuture<Long>> call;

  /** Called with the amount of an addition if it was applied even though the caller canceled it. */
  private final LongConsumer undo;

  /**
   * Additions that have not been sent yet. The queue's monitor guards both the queue and {@link
   * #inFlight}.
   */
  private final Queue<Addition> waiting = new ArrayDeque<>();

  private boolean inFlight;

  AsyncCounter(
      AsyncDataTypes field, LongFunction<CompletableFuture<Long>> call, LongConsumer undo) {
    this.field = field;
    this.call = call;
    this.undo = undo;
  }

  /**
   * Adds to the counter. An addition that is canceled before it is sent is not counted.
   *
   * @param amount the amount to add, which may be negative
   * @return the new value, clamped to the range of a long
   */
  public CompletableFuture<Long> add(long amount) {
    Addition addition = new Addition(amount);
    addition.endWith(Context.current());
    synchronized (waiting) {
      waiting.add(addition);
      if (inFlight) {
        return addition.result;
      }
      inFlight = true;
    }
    sendWaiting();
    return addition.result;
  }

  /**
   * Adds to the counter in a request of its own. If the outcome is unknown, call this method again
   * with the same arguments. For 10 minutes, the amount counts at most once.
   *
   * @param amount the amount to add, which may be negative
   * @param id your request ID for this addition
   * @return the new value, clamped to the range of a long
   */
  public CompletableFuture<Long> addOnce(long amount, RequestId id) {
    return field.addOnce(amount, id);
  }

  /**
   * Subtracts from the counter.
   *
   * @param amount the amount to subtract, which may be negative
   * @return the new value, clamped to the range of a long
   */
  public CompletableFuture<Long> subtract(long amount) {
    return add(Math.negateExact(amount));
  }

  /**
   * Reads the counter.
   *
   * @return the value, or 0 if the counter does not exist
   */
  public CompletableFuture<Long> value() {
    return field.read(AsyncDataTypes.COUNT);
  }

  /**
   * Reads the counter and its expiration time.
   *
   * @return the counter's state
   */
  public CompletableFuture<CounterState> read() {
    return field.readCounter();
  }

  private void sendWaiting() {
    List<Addition> together = new ArrayList<>();
    long sum = takeWaiting(together);
    if (together.isEmpty()) {
      return;
    }
    // Several callers share the request, so it must not be tied to any one caller's gRPC context.
    // It belongs to the trace of the first one.
    Context.ROOT.run(
        () ->
            field
                .engine()
                .inTrace(together.get(0).trace, () -> call.apply(sum))
                .whenComplete(
                    (value, error) -> {
                      complete(together, sum, value, error);
                      sendWaiting();
                    }));
  }

  /** Completes the additions of one request. Unless it failed, {@code count} includes them all. */
  private static void complete(List<Addition> together, long sum, Long count, Throwable error) {
    BigInteger value =
        BigInteger.valueOf(error == null ? count : 0).subtract(BigInteger.valueOf(sum));
    for (Addition addition : together) {
      value = value.add(BigInteger.valueOf(addition.amount));
      addition.end(value.max(SMALLEST).min(LARGEST).longValue(), error);
    }
  }

  /**
   * Moves as many waiting additions as fit in one request into {@code together}, and returns their
   * sum. If no additions are waiting, clears {@link #inFlight} so that the next addition starts a
   * request.
   */
  private long takeWaiting(List<Addition> together) {
    synchronized (waiting) {
      long sum = 0;
      while (!waiting.isEmpty()) {
        long amount = waiting.element().amount;
        long next = sum + amount;
        if (((sum ^ next) & (amount ^ next)) < 0) {
          // The sum would overflow a long.
          break;
        }
        Addition addition = waiting.remove();
        if (addition.begin()) {
          together.add(addition);
          sum = next;
        }
      }
      inFlight = !together.isEmpty();
      return sum;
    }
  }

  /** One caller's pending addition. */
  private final class Addition {
    private final long amount;
    private final Trace trace = field.engine().trace();
    private final CompletableFuture<Long> result = new CompletableFuture<>();
    private boolean sent;
    private boolean cancelled;

    Addition(long amount) {
      this.amount = amount;
    }

    /** Marks the addition as sent, unless it was canceled. Returns true if it was marked. */
    synchronized boolean begin() {
      sent = !cancelled && !result.isDone();
      return sent;
    }

    void end(long value, Throwable error) {
      Throwable cause = RunningTotals.cause(error);
      boolean delivered =
          cause == null ? result.complete(value) : result.completeExceptionally(cause);
      boolean counted =
          cause == null
              || cause instanceof KindredException failure
                  && failure.outcome() == WriteOutcome.NONE;
      if (counted && !delivered) {
        undo.accept(amount);
      }
    }

    void endWith(Context context) {
      Context.CancellationListener listener = this::cancelled;
      context.addListener(listener, field.engine()::execute);
      result.whenComplete((value, error) -> context.removeListener(listener));
    }

    private void cancelled(Context context) {
      boolean maybeApplied;
      synchronized (this) {
        cancelled = true;
        maybeApplied = sent;
      }
      result.completeExceptionally(
          new KindredException(
              "canceled by the caller",
              Contexts.statusFromCancelled(context).getCode(),
              maybeApplied ? WriteOutcome.UNKNOWN : WriteOutcome.NOT_APPLIED,
              Optional.empty(),
              Optional.empty(),
              maybeApplied ? 1 : 0,
              "",
              null));
    }
  }
}
