package io.kindred.client;

import io.grpc.Context;
import io.grpc.Status;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** Adapts asynchronous operations for the blocking API. */
final class Blocking {

  private static final long PAUSE_MILLIS_FIRST = 10;
  private static final long PAUSE_MILLIS_MAX = 400;

  /**
   * Holds the blocked thread's executor until its operation takes it. Other operations can inherit
   * the context, but must not depend on that thread.
   */
  private static final Context.Key<AtomicReference<Executor>> CALLBACKS = Context.key("callbacks");

  private Blocking() {}

  /**
   * Like {@link #call}, but the waiting thread runs the tasks that are passed to {@link
   * #callbacks}.
   */
  static <T> T callWithCallbacks(Supplier<CompletableFuture<T>> operation) {
    BlockingQueue<Runnable> tasks = new LinkedBlockingQueue<>();
    Context.CancellableContext context = Context.current().withCancellation();
    boolean interrupted = false;
    try {
      CompletableFuture<T> future =
          begin(context.withValue(CALLBACKS, new AtomicReference<>(tasks::add)), operation);
      Runnable end = () -> {};
      future.whenComplete((value, error) -> tasks.add(end));
      while (true) {
        try {
          Runnable task = tasks.take();
          if (task == end) {
            return future.get();
          }
          task.run();
        } catch (InterruptedException e) {
          interrupted = true;
          context.cancel(e);
        }
      }
    } catch (ExecutionException e) {
      throw thrownHere(e.getCause());
    } finally {
      context.cancel(null);
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  /** Returns the executor for the caller's code in an operation that is starting. */
  static Executor callbacks() {
    AtomicReference<Executor> caller = CALLBACKS.get();
    return caller == null ? Runnable::run : caller.getAndSet(Runnable::run);
  }

  static <T> Consumer<T> onCaller(Consumer<? super T> callback) {
    Executor caller = callbacks();
    return item -> caller.execute(() -> callback.accept(item));
  }

  /** Waits for an operation that must finish even if the thread is interrupted. */
  static void finish(CompletableFuture<?> operation) {
    call(() -> operation);
  }

  /**
   * Starts an operation and waits for it. Interrupting the thread cancels the operation, which then
   * fails with CANCELLED and reports the write outcome. The interrupt status is preserved.
   */
  static <T> T call(Supplier<CompletableFuture<T>> operation) {
    Context.CancellableContext context = Context.current().withCancellation();
    boolean interrupted = false;
    try {
      CompletableFuture<T> future = begin(context, operation);
      while (true) {
        try {
          return future.get();
        } catch (InterruptedException e) {
          interrupted = true;
          context.cancel(e);
        }
      }
    } catch (ExecutionException e) {
      throw thrownHere(e.getCause());
    } finally {
      context.cancel(null);
      if (interrupted) {
        Thread.currentThread().interrupt();
      }
    }
  }

  /**
   * Waits for a read that is already in flight. The caller must cancel it if this method throws.
   */
  static <T> T await(CompletableFuture<T> read) {
    try {
      return read.get();
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw cancelled(WriteOutcome.NONE);
    } catch (ExecutionException e) {
      throw thrownHere(e.getCause());
    }
  }

  /**
   * Waits between two polls, for a random time that grows with each round.
   *
   * @param outcome the write outcome to report if the thread is interrupted
   */
  static void pause(int round, WriteOutcome outcome) {
    long millisMax = Math.min(PAUSE_MILLIS_MAX, PAUSE_MILLIS_FIRST << Math.min(round, 10));
    try {
      Thread.sleep(ThreadLocalRandom.current().nextLong(millisMax / 2, millisMax));
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw cancelled(outcome);
    }
  }

  private static KindredException cancelled(WriteOutcome outcome) {
    return new KindredException("canceled by the caller", Status.Code.CANCELLED, outcome);
  }

  static <T> CompletableFuture<T> begin(Context context, Supplier<CompletableFuture<T>> operation) {
    Context previous = context.attach();
    try {
      return operation.get();
    } finally {
      context.detach(previous);
    }
  }

  /**
   * Replaces the error's stack trace with that of the calling thread, which is more useful than the
   * stack trace of a gRPC callback.
   */
  private static RuntimeException thrownHere(Throwable error) {
    if (error instanceof Error serious) {
      throw serious;
    }
    if (error instanceof KindredException failure) {
      failure.fillInStackTrace();
      return failure;
    }
    return error instanceof RuntimeException other ? other : new IllegalStateException(error);
  }
}
