package io.kindred.client;

import io.grpc.Context;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.stub.StreamObserver;
import io.kindred.v1.TopologyServiceGrpc;
import io.kindred.v1.WatchTopologyRequest;
import io.kindred.v1.WatchTopologyResponse;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;

/**
 * Follows the cluster's members while the client has a watch or a lock. Such a client may make no
 * other calls, so it would otherwise lose a cluster whose nodes are all replaced.
 */
final class Members {

  /** The delay before the first request, and the minimum delay between requests. */
  private static final Duration PAUSE = Duration.ofSeconds(1);

  private static final long REFRESH_NANOS = TimeUnit.SECONDS.toNanos(30);
  private static final long REFRESH_WITHOUT_MEMBERS_NANOS = TimeUnit.SECONDS.toNanos(60);

  private final Engine engine;

  /** The followers in each bucket. The client may lack permission to ask about any other bucket. */
  private final Map<String, Integer> followers = new HashMap<>();

  private Session session;

  Members(Engine engine) {
    this.engine = engine;
  }

  /** Follows the members until the returned function is called, which must happen only once. */
  synchronized Runnable follow(String bucket) {
    if (engine.routing().isOff()) {
      return () -> {};
    }
    followers.merge(bucket, 1, Integer::sum);
    if (session == null) {
      session = new Session();
      session.checkLater();
    }
    return () -> leave(bucket);
  }

  private void leave(String bucket) {
    Session ended = null;
    synchronized (this) {
      followers.computeIfPresent(bucket, (name, count) -> count == 1 ? null : count - 1);
      if (followers.isEmpty()) {
        ended = session;
        session = null;
      }
    }
    if (ended != null) {
      ended.context.cancel(null);
    }
  }

  private synchronized Optional<String> anyBucket() {
    return followers.keySet().stream().findAny();
  }

  private static boolean isTemporary(Status.Code code) {
    return code == Status.Code.UNAVAILABLE || code == Status.Code.DEADLINE_EXCEEDED;
  }

  /** Lasts from the arrival of the first follower until the last one has left. */
  private final class Session implements StreamObserver<WatchTopologyResponse> {
    private final Context.CancellableContext context = Context.ROOT.withCancellation();
    private final AtomicBoolean hasChanged = new AtomicBoolean(true);
    private volatile long dueNanos;

    /** The connection of the open stream, or null. */
    private volatile StreamConnections.Lease lease;

    void checkLater() {
      engine.later(PAUSE, context, this::check);
    }

    private void check() {
      Optional<String> bucket = anyBucket();
      if (context.isCancelled() || bucket.isEmpty()) {
        return;
      }
      if (!hasChanged.getAndSet(false) && System.nanoTime() - dueNanos < 0) {
        checkLater();
        return;
      }
      engine.routing().refresh(bucket.get()).whenComplete(this::fetched);
    }

    private void fetched(Placement table, Throwable error) {
      boolean hasMembers = error == null && table.discovers();
      dueNanos = System.nanoTime() + (hasMembers ? REFRESH_NANOS : REFRESH_WITHOUT_MEMBERS_NANOS);
      if (HeldLock.cause(error) instanceof KindredException known && isTemporary(known.code())) {
        hasChanged.set(true);
      } else if (hasMembers && lease == null) {
        context.run(this::watchTopology);
      }
      checkLater();
    }

    private void watchTopology() {
      StreamConnections.Lease opened;
      try {
        opened = engine.pool().next(null).streams().lease();
      } catch (StatusRuntimeException e) {
        // The client is closed, or its region has no endpoint.
        hasChanged.set(true);
        return;
      }
      lease = opened;
      TopologyServiceGrpc.newStub(opened.channel())
          .watchTopology(WatchTopologyRequest.getDefaultInstance(), this);
    }

    @Override
    public void onNext(WatchTopologyResponse message) {
      hasChanged.set(true);
    }

    @Override
    public void onError(Throwable error) {
      lease.release();
      lease = null;
      Status.Code code = Status.fromThrowable(error).getCode();
      if (code != Status.Code.PERMISSION_DENIED && code != Status.Code.UNIMPLEMENTED) {
        hasChanged.set(true);
      }
    }

    @Override
    public void onCompleted() {
      onError(Status.UNAVAILABLE.asException());
    }
  }
}
