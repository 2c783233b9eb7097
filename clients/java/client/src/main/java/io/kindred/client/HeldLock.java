package io.kindred.client;

import io.grpc.Context;
import io.grpc.Status;
import io.kindred.v1.Lease;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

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

  /** How many attached keys a lock remembers. */
  private static final int ATTACHED_KEYS_MAX = 1000;

  /** The server's limit on the keys in one consistent read. */
  private static final int READ_KEYS_MAX = 100;

  private final KindredAsyncClient client;
  private final Engine engine;
  private final Key key;
  private final Duration ttl;
  private final CausalContext context;
  private final long token;

  /** The time after which a lease is renewed. A second renewal starts after twice as long. */
  private final Duration interval;

  private final CompletableFuture<Void> ended = new CompletableFuture<>();
  private final Set<Key> attached = ConcurrentHashMap.newKeySet();
  private final AtomicLong untilNanos;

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
    this.untilNanos = new AtomicLong(sentNanos + ttl.toNanos());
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
    return !ended.isDone() && nanosLeft() > 0;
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
   * Stores a value and attaches its key to the lock. The key vanishes when the lock is released or
   * expires. For an asynchronous write, use {@link Transaction#attachTo}.
   *
   * @param name a key in the lock's bucket
   * @param value the value to store
   * @throws KindredException with {@link ErrorReason#CONFLICT} if the lock is no longer held
   */
  public void put(Key name, Value value) {
    if (client.transaction().attachTo(this).put(name, value).commit().applied()) {
      return;
    }
    var detail =
        io.kindred.v1.ErrorDetail.newBuilder()
            .setReason(io.kindred.v1.ErrorReason.ERROR_REASON_CONFLICT)
            .setWriteOutcome(io.kindred.v1.WriteOutcome.WRITE_OUTCOME_NOT_APPLIED)
            .setSafeToRetry(true)
            .build();
    throw new KindredException(
        "the lock " + key + " is no longer held",
        Status.Code.FAILED_PRECONDITION,
        WriteOutcome.NOT_APPLIED,
        Optional.of(Responses.detail(detail)),
        Optional.empty(),
        1,
        "",
        null);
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
            })
        .thenCompose(released -> readAttached(List.copyOf(attached)));
  }

  /** Returns the lease for a transaction, and remembers the keys that the transaction attaches. */
  Lease leaseFor(List<io.kindred.v1.Mutation> mutations) {
    for (io.kindred.v1.Mutation mutation : mutations) {
      if (mutation.hasPut() && attached.size() < ATTACHED_KEYS_MAX) {
        attached.add(Responses.key(mutation.getPut().getKey()));
      }
    }
    return Lease.newBuilder().setKey(Requests.key(key)).setRevision(token).build();
  }

  /** Reads the keys of a released lock, which makes watches report their deletion immediately. */
  private CompletableFuture<Void> readAttached(List<Key> keys) {
    if (keys.isEmpty()) {
      return CompletableFuture.completedFuture(null);
    }
    int count = Math.min(keys.size(), READ_KEYS_MAX);
    return Blocking.begin(
            Context.current().fork(), () -> client.getTogether(keys.subList(0, count)))
        .thenCompose(read -> readAttached(keys.subList(count, keys.size())))
        // The keys are already gone, and watches still report that within the lock's TTL.
        .exceptionally(error -> null);
  }

  /** Renews the lease periodically until the lock is closed or lost. */
  void keep() {
    // Connect in advance, because a node that is busy with a burst is slow to accept a connection.
    for (Endpoint endpoint : engine.pool().seeds()) {
      if (endpoint.isReady()) {
        endpoint.leaseCalls().prepare();
      }
    }
    // A slow renewal may still succeed, so it isn't canceled. A second one starts alongside it.
    renewAt(interval);
    renewAt(interval.multipliedBy(2));
  }

  /** Ends the lock when its lease expires, even if the client has been closed by then. */
  void endAfterTtl() {
    ended
        .copy()
        .completeOnTimeout(null, nanosLeft(), TimeUnit.NANOSECONDS)
        .thenRunAsync(() -> ended.complete(null), engine::execute);
  }

  private long nanosLeft() {
    return untilNanos.get() - System.nanoTime();
  }

  /** Renews the lease whenever its last renewal reaches an age. */
  private void renewAt(Duration age) {
    long leftNanos = nanosLeft();
    long waitNanos = leftNanos - ttl.minus(age).toNanos();
    if (ended.isDone() || leftNanos <= 0) {
      ended.complete(null);
    } else if (waitNanos > 0) {
      renewLater(age, waitNanos);
    } else {
      touch(Duration.ofNanos(leftNanos), Context.ROOT)
          .whenComplete(
              (held, error) -> {
                if (error == null && !held) {
                  ended.complete(null);
                } else {
                  renewLater(age, interval.toNanos() / 10);
                }
              });
    }
  }

  private void renewLater(Duration age, long waitNanos) {
    Duration wait = Duration.ofNanos(Math.min(waitNanos, nanosLeft()));
    if (!engine.later(wait, Context.ROOT, () -> renewAt(age))) {
      // The client is closed.
      ended.complete(null);
    }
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
                // Renewals can overlap, so an older one may end last.
                untilNanos.accumulateAndGet(
                    sentNanos + ttl.toNanos(), (old, next) -> next - old > 0 ? next : old);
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
