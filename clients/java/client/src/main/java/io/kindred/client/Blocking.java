package io.kindred.client;

import io.grpc.Context;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.function.Supplier;

/** Adapts asynchronous operations for the blocking API. */
final class Blocking {

  private Blocking() {}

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

  private static <T> CompletableFuture<T> begin(
      Context context, Supplier<CompletableFuture<T>> operation) {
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
