package io.kindred.client;

import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;
import java.util.concurrent.Executor;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Runs a burst of tasks on few threads of another executor. A worker requests one more worker
 * before it runs a task that has others behind it, so a callback that blocks delays no other task.
 */
final class BurstExecutor implements Executor {

  private final Executor executor;
  private final Queue<Runnable> tasks = new ConcurrentLinkedQueue<>();

  /** True if a worker has been requested and has not started yet. */
  private final AtomicBoolean requested = new AtomicBoolean();

  /** The worker that is requesting another worker, or null. */
  private volatile Thread requester;

  BurstExecutor(Executor executor) {
    this.executor = executor;
  }

  @Override
  public void execute(Runnable task) {
    tasks.add(task);
    requestWorker();
  }

  private void requestWorker() {
    if (!tasks.isEmpty() && requested.compareAndSet(false, true)) {
      executor.execute(this::work);
    }
  }

  private void work() {
    requested.set(false);
    if (requester == Thread.currentThread()) {
      // A saturated or closed executor runs the new worker inline. Nesting a worker for each task
      // would overflow the stack, so let the outer one continue.
      return;
    }
    for (Runnable task = tasks.poll(); task != null; task = tasks.poll()) {
      requester = Thread.currentThread();
      requestWorker();
      requester = null;
      task.run();
    }
  }
}
