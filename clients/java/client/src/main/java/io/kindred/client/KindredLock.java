package io.kindred.client;

import io.grpc.Context;
import io.grpc.Status;
import io.kindred.client.GetResult.Found;
import java.net.InetAddress;
import java.net.UnknownHostException;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/**
 * A distributed lock that one process holds at a time. The holder creates a key in a linearizable
 * bucket and keeps renewing its TTL. If the holder dies, the key expires.
 *
 * <pre>{@code
 * try (HeldLock lock = client.lock(Key.of("locks", "reports")).acquire()) {
 *   writeReports(lock.token());
 * }
 * }</pre>
 */
public final class KindredLock {

  private static final Duration DEFAULT_TTL = Duration.ofSeconds(10);
  private static final Duration BACKOFF_FIRST = Duration.ofMillis(25);

  /** How long a failed acquisition waits for its cleanup, in case the client is closed next. */
  private static final long CLEANUP_WAIT_MILLIS = 250;

  private final KindredAsyncClient client;
  private final Engine engine;
  private final Key key;
  private final Duration ttl;
  private final Optional<Duration> maxWait;
  private final Optional<String> holder;
  private final boolean renews;

  KindredLock(KindredAsyncClient client, Engine engine, Key key) {
    this(client, engine, key, DEFAULT_TTL, Optional.empty(), Optional.empty(), true);
  }

  private KindredLock(
      KindredAsyncClient client,
      Engine engine,
      Key key,
      Duration ttl,
      Optional<Duration> maxWait,
      Optional<String> holder,
      boolean renews) {
    this.client = client;
    this.engine = engine;
    this.key = key;
    this.ttl = ttl;
    this.maxWait = maxWait;
    this.holder = holder;
    this.renews = renews;
  }

  /**
   * Sets how long the lock stays held after its holder dies. Default: 10 s.
   *
   * @param span a positive duration
   * @return a copy of this lock with the new setting
   */
  public KindredLock withTtl(Duration span) {
    return new KindredLock(client, engine, key, span, maxWait, holder, renews);
  }

  /**
   * Sets how long to wait for the lock. The wait continues even if nodes restart. Default: forever.
   *
   * @param wait the maximum wait, or zero to try once
   * @return a copy of this lock with the new setting
   */
  public KindredLock withPatience(Duration wait) {
    return new KindredLock(client, engine, key, ttl, Optional.of(wait), holder, renews);
  }

  /**
   * Sets the human-readable name of the holder. Default: the hostname and process ID.
   *
   * @param name any string
   * @return a copy of this lock with the new setting
   */
  public KindredLock withHolder(String name) {
    return new KindredLock(client, engine, key, ttl, maxWait, Optional.of(name), renews);
  }

  /**
   * Gives the lock a fixed lifetime. Unless you close it earlier, it is {@linkplain HeldLock#lost
   * lost} one {@linkplain #withTtl TTL} after it was acquired.
   *
   * @return a copy of this lock with the new setting
   */
  public KindredLock withoutRenewal() {
    return new KindredLock(client, engine, key, ttl, maxWait, holder, false);
  }

  /**
   * Waits until the lock is free and acquires it.
   *
   * @return the held lock, which the caller must close
   * @throws KindredException with {@link ErrorReason#KEY_EXISTS} if the wait times out while the
   *     lock is held
   */
  public HeldLock acquire() {
    return Blocking.call(this::acquireAsync);
  }

  /**
   * Acquires the lock as soon as it is free.
   *
   * @return the held lock, which the caller must close; cancel the future to stop waiting
   */
  public CompletableFuture<HeldLock> acquireAsync() {
    Acquisition acquisition = new Acquisition();
    acquisition.result.whenComplete((lock, error) -> acquisition.turn.complete(false));
    Runnable stopFollowing = engine.members().follow(key.place().bucket());
    acquisition
        .result
        .thenCompose(HeldLock::lost)
        .whenComplete((lost, error) -> stopFollowing.run());
    acquisition.attempt();
    return acquisition.result;
  }

  private static String thisProcess() {
    String host;
    try {
      host = InetAddress.getLocalHost().getHostName();
    } catch (UnknownHostException e) {
      host = "unknown host";
    }
    return host + " " + ProcessHandle.current().pid();
  }

  /** Retries until the lock is acquired or the wait times out. */
  private final class Acquisition {
    private final Context context = Context.current();
    private final Trace trace = engine.trace();
    private final CompletableFuture<HeldLock> result = new CompletableFuture<>();
    private final Value value = Value.of(holder.orElseGet(KindredLock::thisProcess));
    private final long beganNanos = System.nanoTime();
    private String waiterId = leftNanos() > 0 ? UUID.randomUUID().toString() : "";
    private int tries;

    /** The latest wait in the lock's queue. */
    private volatile CompletableFuture<Boolean> turn = new CompletableFuture<>();

    /**
     * The error from an earlier put that may have acquired the lock, or null if there is none. The
     * next attempt reuses that put's request ID to find out whether the put was applied.
     */
    private KindredException unresolved;

    /** A lock whose put was applied but whose first renewal failed, or null if there is none. */
    private HeldLock unconfirmed;

    void attempt() {
      if (result.isDone() || context.isCancelled()) {
        giveUp(engine.newWrite(RequestId.random()).cancelled(false, ""));
        return;
      }
      tries++;
      long sentNanos = System.nanoTime();
      // A last attempt takes no place in the queue.
      if (leftNanos() == 0) {
        leave();
      }
      put(context, waiterId)
          .whenComplete(
              (taken, error) -> {
                if (error != null) {
                  putFailed(HeldLock.cause(error));
                } else if (taken instanceof ConditionalResult.Applied applied) {
                  taken(applied, sentNanos);
                } else {
                  await(taken);
                }
              });
    }

    private CompletableFuture<ConditionalResult> put(Context caller, String id) {
      AsyncConditionalWrites fresh =
          client.when(Condition.absent()).returningCurrent().expiring(Expiry.after(ttl));
      AsyncConditionalWrites write =
          unresolved == null ? fresh : unresolved.requestId().map(fresh::named).orElse(fresh);
      // Time out the put after one TTL. If the response took any longer, the lease might already
      // have expired.
      return engine.within(
          ttl, caller, () -> engine.inTrace(trace, () -> write.put(key, value, Optional.of(id))));
    }

    /**
     * Releases the lock if an attempt may have taken it, and reports the error. If the release
     * fails too, the lock expires after its TTL.
     */
    private void giveUp(Throwable error) {
      leave();
      CompletableFuture<HeldLock> taken =
          unresolved == null
              ? CompletableFuture.completedFuture(unconfirmed)
              : put(context.fork(), "").thenApply(this::lockOf);
      taken
          .thenCompose(
              lock -> lock == null ? CompletableFuture.completedFuture(null) : lock.releaseAsync())
          .copy()
          .orTimeout(CLEANUP_WAIT_MILLIS, TimeUnit.MILLISECONDS)
          .whenCompleteAsync(
              (released, failure) -> result.completeExceptionally(error), engine::execute);
    }

    /** Gives up the place in the queue. If the call fails, the place times out. */
    private void leave() {
      if (!waiterId.isEmpty()) {
        LockTurn.await(engine, context.fork(), trace, key, waiterId, true)
            .completeOnTimeout(false, CLEANUP_WAIT_MILLIS, TimeUnit.MILLISECONDS);
        waiterId = "";
      }
    }

    private HeldLock lockOf(ConditionalResult resent) {
      return resent instanceof ConditionalResult.Applied applied
          ? new HeldLock(client, engine, key, ttl, applied, beganNanos)
          : unconfirmed;
    }

    private void taken(ConditionalResult.Applied applied, long sentNanos) {
      HeldLock lock = new HeldLock(client, engine, key, ttl, applied, sentNanos);
      if (!applied.write().report().replayed() && unresolved == null) {
        hold(lock);
        return;
      }
      // If the lock was acquired by an earlier attempt, its lease may have expired since then.
      // Renew it to check.
      lock.touch(ttl, context)
          .whenComplete(
              (held, error) -> {
                if (error != null) {
                  unconfirmed = lock;
                  failed(HeldLock.cause(error));
                } else if (held) {
                  hold(lock);
                } else {
                  await(applied);
                }
              });
    }

    private void hold(HeldLock lock) {
      if (!result.complete(lock)) {
        // The caller has stopped waiting.
        lock.releaseAsync();
      } else if (renews) {
        lock.keep();
      } else {
        lock.endAfterTtl();
      }
    }

    private void putFailed(Throwable error) {
      if (error instanceof KindredException known) {
        if (known.reason() == ErrorReason.REQUEST_FORGOTTEN) {
          unresolved = null;
        } else if (known.outcome() == WriteOutcome.UNKNOWN) {
          unresolved = known;
        }
      }
      failed(error);
    }

    private void failed(Throwable error) {
      if (error instanceof KindredException known && isWorthWaiting(known)) {
        retryOrFail(unresolved == null ? known : unresolved);
      } else {
        giveUp(explained(error));
      }
    }

    /** Rewords the rejection of a condition, which the caller never passed. */
    private Throwable explained(Throwable error) {
      if (!(error instanceof KindredException known)
          || known.detail().filter(detail -> detail.field().equals("condition")).isEmpty()) {
        return error;
      }
      return new KindredException(
          "a lock requires a linearizable bucket, but "
              + key
              + " is not in one: create one with ensureBucket and Policy.LINEARIZABLE",
          known.code(),
          known.outcome(),
          known.detail(),
          known.requestId(),
          known.attempts(),
          known.endpoint(),
          known.getCause());
    }

    /**
     * Returns true if the failure may be temporary, for example because a node is restarting or
     * overloaded, or the leader is changing.
     */
    private boolean isWorthWaiting(KindredException error) {
      if (context.isCancelled() || engine.timer().isShutdown()) {
        return false;
      }
      boolean fromNode = error.detail().isPresent();
      // If the first attempt can't reach any node, the address or TLS settings are probably wrong.
      if (tries == 1 && !fromNode && error.outcome() == WriteOutcome.NOT_APPLIED) {
        return false;
      }
      return switch (error.code()) {
        case UNAVAILABLE, DEADLINE_EXCEEDED, ABORTED, CANCELLED -> true;
        case INTERNAL, UNKNOWN -> !fromNode && tries > 1;
        default ->
            error.reason() == ErrorReason.NODE_OVERLOADED
                || error.reason() == ErrorReason.DISK_FULL;
      };
    }

    private void await(ConditionalResult taken) {
      unresolved = null;
      if (leftNanos() == 0) {
        giveUp(heldByOther(taken));
        return;
      }
      turn = LockTurn.await(engine, context, trace, key, waiterId, false);
      if (result.isDone()) {
        turn.complete(false);
      } else if (maxWait.isPresent()) {
        turn.completeOnTimeout(false, leftNanos(), TimeUnit.NANOSECONDS);
      }
      turn.thenAcceptAsync(
          ready -> context.run(ready ? this::attempt : this::backOff), engine::execute);
    }

    private long leftNanos() {
      long waitNanos = maxWait.map(TimeUnit.NANOSECONDS::convert).orElse(Long.MAX_VALUE);
      return waitNanos - Math.min(waitNanos, System.nanoTime() - beganNanos);
    }

    /** Schedules the next attempt, or fails if the maximum wait time has elapsed. */
    private void retryOrFail(KindredException failure) {
      if (leftNanos() == 0) {
        giveUp(failure);
      } else {
        backOff();
      }
    }

    private void backOff() {
      long backoffNanos = engine.raceBackoff(tries, BACKOFF_FIRST).toNanos();
      Duration wait = Duration.ofNanos(Math.min(backoffNanos, leftNanos()));
      if (!engine.later(wait, context, this::attempt)) {
        // The client is closed. Make one more attempt so that the caller gets the "client is
        // closed" error.
        attempt();
      }
    }

    private KindredException heldByOther(ConditionalResult taken) {
      String by =
          taken instanceof ConditionalResult.NotApplied other
                  && other.current().orElse(null) instanceof Found found
              ? " by " + found.value().text()
              : "";
      ErrorDetail detail =
          new ErrorDetail(
              ErrorReason.KEY_EXISTS,
              WriteOutcome.NOT_APPLIED,
              true,
              Optional.empty(),
              0,
              0,
              0,
              List.of(),
              0,
              Optional.of(taken.context()),
              "");
      return new KindredException(
          "the lock " + key + " is held" + by,
          Status.Code.FAILED_PRECONDITION,
          WriteOutcome.NOT_APPLIED,
          Optional.of(detail),
          Optional.empty(),
          tries,
          "",
          null);
    }
  }
}
