package io.kindred.client;

import io.grpc.Context;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;

/**
 * A lock that is held until it is closed or lost.
 *
 * <p>The lock does not depend on synchronized clocks. The holder renews the lock by touching its
 * key, and measures the TTL from the time the last successful touch was sent. The servers measure
 * the TTL from the time that touch arrived. The holder therefore always considers the lock lost
 * before the key expires.
 */
public final class HeldLock implements AutoCloseable {

  /** Error reasons indicating that another client has written the key, so the lock is lost. */
  private static final Set<ErrorReason> OVER =
      Set.of(ErrorReason.CONFLICT, ErrorReason.REQUEST_FORGOTTEN);

  private final KindredAsyncClient client;
  private final Engine engine;
  private final Key key;
  private final Duration ttl;
  private final CausalContext context;
  private final long token;

  /**
   * The interval between renewals. It is short enough that two renewals in a row can fail without
   * the lock expiring.
   */
  private final Duration interval;

  private final CompletableFuture<Void> ended = new CompletableFuture<>();
  private volatile long untilNanos;

  HeldLock(
      KindredAsyncClient client,
      Engine engine,
      Key key,
      Duration ttl,
      ConditionalResult.Applied taken,
      long sentNanos) {
    this.client = client;
    this.engine = engine;
    this.key = key;
    this.ttl = ttl;
    this.context = taken.context();
    this.token = taken.revision();
    this.interval = ttl.multipliedBy(3).dividedBy(10);
    this.untilNanos = sentNanos + ttl.toNanos();
  }

  /**
   * Returns the fencing token, which is greater than the token of every previous holder. Pass the
   * token to the protected resource. The resource should remember the highest token it has seen and
   * reject lower ones. This guards against a paused process that doesn't know that its lease has
   * expired.
   *
   * @return the fencing token
   */
  public long token() {
    return token;
  }

  /**
   * Returns whether the lock is still held exclusively.
   *
   * @return false once the lock is lost or closed
   */
  public boolean isHeld() {
    return !ended.isDone() && System.nanoTime() - untilNanos < 0;
  }

  /**
   * Returns a future that tells the holder when to stop using the protected resource.
   *
   * @return a future that completes when the lock is lost or closed
   */
  public CompletableFuture<Void> lost() {
    return ended.copy();
  }

  /**
   * Releases the lock. This is safe even if the lock was lost, and works even if the thread is
   * interrupted or its gRPC context is canceled. If the release fails, the lock expires after its
   * {@linkplain KindredLock#withTtl TTL}.
   *
   * @throws KindredException if the operation fails
   */
  @Override
  public void close() {
    Blocking.finish(releaseAsync());
  }

  /**
   * Releases the lock asynchronously. See {@link #close()}.
   *
   * @return a future that completes when the lock is released
   */
  public CompletableFuture<Void> releaseAsync() {
    ended.complete(null);
    DeleteOptions options =
        DeleteOptions.replacing(context).withWrite(AsyncConditionalWrites.EXACT);
    return Blocking.begin(Context.current().fork(), () -> client.delete(key, options))
        .handle(
            (deleted, error) -> {
              if (error != null && !isOver(error)) {
                throw new CompletionException(cause(error));
              }
              return null;
            });
  }

  /** Renews the lease periodically until the lock is closed or lost. */
  void keep() {
    touchIn(Duration.ofNanos(untilNanos - System.nanoTime()).minus(ttl).plus(interval));
  }

  private void touchIn(Duration wait) {
    Duration left = Duration.ofNanos(untilNanos - System.nanoTime());
    Duration soon = wait.compareTo(left) < 0 ? wait : left;
    if (!engine.later(soon.isNegative() ? Duration.ZERO : soon, Context.ROOT, this::touchNow)) {
      // The client is closed.
      ended.complete(null);
    }
  }

  private void touchNow() {
    long beganNanos = System.nanoTime();
    Duration left = Duration.ofNanos(untilNanos - beganNanos);
    if (ended.isDone()) {
      return;
    }
    if (left.isNegative() || left.isZero()) {
      ended.complete(null);
      return;
    }
    touch(left.compareTo(interval) < 0 ? left : interval, Context.ROOT)
        .whenComplete(
            (held, error) -> {
              if (error != null) {
                touchIn(interval.dividedBy(10));
              } else if (held) {
                touchIn(interval.minusNanos(System.nanoTime() - beganNanos));
              } else {
                ended.complete(null);
              }
            });
  }

  /** Renews the lease and returns whether the lock is still held. */
  CompletableFuture<Boolean> touch(Duration limit, Context caller) {
    long sentNanos = System.nanoTime();
    TouchOptions options =
        TouchOptions.DEFAULT.withContext(context).withWrite(AsyncConditionalWrites.EXACT);
    return engine
        .within(limit, caller, () -> client.touch(key, Expiry.after(ttl), options))
        .handle(
            (touched, error) -> {
              if (error != null && !isOver(error)) {
                throw new CompletionException(cause(error));
              }
              boolean held = error == null && touched.applied();
              if (held) {
                untilNanos = sentNanos + ttl.toNanos();
              }
              return held;
            });
  }

  private static boolean isOver(Throwable error) {
    return cause(error) instanceof KindredException known && OVER.contains(known.reason());
  }

  static Throwable cause(Throwable error) {
    return error instanceof CompletionException && error.getCause() != null
        ? error.getCause()
        : error;
  }
}
