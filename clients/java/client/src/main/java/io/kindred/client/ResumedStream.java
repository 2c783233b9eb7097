package io.kindred.client;

import io.grpc.Channel;
import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import java.time.Duration;
import java.util.HashSet;
import java.util.Iterator;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;
import java.util.function.Predicate;

/**
 * A message stream that spans multiple calls, each resuming where the previous one was interrupted.
 * It fails over to the next node and gives up after the client's timeout, unless it is a watch that
 * has started. Reads block the calling thread. The only method that other threads may call is
 * {@code close}.
 *
 * @param <R> the message type
 */
final class ResumedStream<R> {

  /**
   * How long a watch waits for a message before it reconnects. A proxy responds to keepalive pings
   * itself, so only silence reveals a frozen node behind it. Heartbeats come every 10 seconds.
   */
  private static final Duration WATCH_SILENCE_MAX = Duration.ofSeconds(30);

  /** The same limit for a scan, whose node normally reports progress every second. */
  private static final Duration SCAN_SILENCE_MAX = Duration.ofSeconds(60);

  private final Engine engine;
  private final boolean watch;

  /** The state of a watch, or null for any other stream. */
  private final WatchLink link;

  /** Keeps the client following the cluster's members until it is canceled. */
  private final Context.CancellableContext lifetime = Context.current().withCancellation();

  private boolean isFollowing;
  private final Function<Channel, Iterator<R>> open;
  private final Predicate<AttemptFailure> corrects;
  private final Context caller = Context.current();
  private volatile Context.CancellableContext call = caller.withCancellation();
  private volatile boolean closed;

  /** The current call's messages, or null if a new call is needed. */
  private Iterator<R> messages;

  private Endpoint endpoint;
  private Monitor.Flight flight;

  /** True if the current call has delivered a message. */
  private boolean delivered;

  private volatile boolean switched;

  /** The failed attempts since the last message, or null if there are none. */
  private Attempts attempts;

  /** The endpoints of those attempts. */
  private final Set<Endpoint> failedAt = new HashSet<>();

  /**
   * Creates the stream without starting a call.
   *
   * @param link the state of a watch, or null for any other stream
   * @param open starts a call that resumes after the last message
   * @param corrects returns true if it has changed the request so that the failure can't recur
   */
  ResumedStream(
      Engine engine,
      WatchLink link,
      Function<Channel, Iterator<R>> open,
      Predicate<AttemptFailure> corrects) {
    this.watch = link != null;
    this.link = link;
    this.corrects = corrects;
    this.engine = engine;
    this.open = open;
  }

  /** Waits for the next message. Returns empty if the stream was closed. */
  Optional<R> next() {
    if (watch && !isFollowing) {
      isFollowing = true;
      Runnable stop = engine.members().follow(link.bucket());
      lifetime.addListener(ended -> stop.run(), Runnable::run);
    }
    try {
      return receive();
    } catch (KindredException e) {
      lifetime.cancel(null);
      throw e;
    }
  }

  private Optional<R> receive() {
    while (!closed) {
      try {
        if (messages == null && !begin()) {
          continue;
        }
        if (awaitMessage()) {
          attempts = null;
          failedAt.clear();
          delivered = true;
          if (watch) {
            link.received();
          }
          return Optional.of(messages.next());
        }
        failed(Status.UNAVAILABLE.withDescription("the server ended the stream"), new Metadata());
      } catch (StatusRuntimeException e) {
        failed(e.getStatus(), e.getTrailers());
      }
    }
    return Optional.empty();
  }

  void close() {
    closed = true;
    call.cancel(null);
    lifetime.cancel(null);
  }

  private boolean isLasting() {
    return watch && link.hasStarted() && !engine.pool().isClosed();
  }

  /** Returns false if the server has ended the stream. */
  private boolean awaitMessage() {
    Future<?> silence = flight.abandonAfter(watch ? WATCH_SILENCE_MAX : SCAN_SILENCE_MAX);
    try {
      return messages.hasNext();
    } finally {
      silence.cancel(false);
    }
  }

  /** Returns false if the call must be started again. */
  private boolean begin() {
    delivered = false;
    Trace trace = engine.trace();
    Regions regions = engine.pool().regions();
    Duration limit = attempts == null ? engine.timeoutNow() : attempts.remaining();
    StreamConnections.Lease lease;
    try {
      engine.pool().cluster().await(limit);
      regions.await(engine.regionWait(limit));
      synchronized (engine.pool()) {
        endpoint = engine.pool().leastBusy(failedAt, endpoint, watch);
        lease = endpoint.streams().lease();
      }
    } catch (StatusRuntimeException e) {
      // The client is closed, it has no cluster, or its region has no endpoint.
      AttemptFailure failure = AttemptFailure.ofThrown(e, false, "");
      Attempts made = attempted();
      if (!isLasting() || caller.isCancelled()) {
        throw made.finallyFailed(failure);
      }
      pause(made, failure, failure.asUnavailable());
      return false;
    }
    Context.CancellableContext next = caller.withCancellation();
    next.addListener(ended -> lease.release(), Runnable::run);
    call = next;
    Runnable interrupt = () -> next.cancel(null);
    Monitor.Flight watched = engine.pool().monitor().stream(endpoint, watch, interrupt);
    next.addListener(ended -> watched.end(), Runnable::run);
    flight = watched;
    switched = false;
    Runnable leave =
        () -> {
          switched = true;
          interrupt.run();
        };
    regions.onSwitch().add(leave);
    next.addListener(ended -> regions.onSwitch().remove(leave), Runnable::run);
    if (closed || !regions.allows(endpoint.address())) {
      next.cancel(null);
    }
    Context previous = next.attach();
    try {
      messages = open.apply(trace.addTo(lease.channel()));
    } finally {
      next.detach(previous);
    }
    return true;
  }

  /** Waits for the retry backoff, or throws if the call can't be retried. */
  private void failed(Status status, Metadata trailers) {
    messages = null;
    call.cancel(null);
    if (closed) {
      return;
    }
    failedAt.add(endpoint);
    Attempts made = attempted();
    if (caller.isCancelled() || Thread.currentThread().isInterrupted()) {
      throw made.cancelled(true, endpoint.address());
    }
    if (switched || !engine.pool().regions().allows(endpoint.address())) {
      // The client has switched to another region or cluster, where the stream resumes at once.
      return;
    }
    AttemptFailure failure =
        AttemptFailure.ofCall(flight.explain(status), trailers, true, endpoint.address());
    if (corrects.test(failure)) {
      return;
    }
    // A node ends a stream when the stream's access token expires. If the stream has delivered a
    // message, the token was initially valid, so reopen the stream with the client's current token.
    // If the token is rejected before the first message, the failure is permanent.
    boolean tokenExpired = delivered && status.getCode() == Status.Code.UNAUTHENTICATED;
    boolean timedOut = isLasting() && status.getCode() == Status.Code.DEADLINE_EXCEEDED;
    pause(made, failure, tokenExpired || timedOut ? failure.asUnavailable() : failure);
  }

  /** Waits for the backoff that {@code treatedAs} calls for, or throws the failure. */
  private void pause(Attempts made, AttemptFailure failure, AttemptFailure treatedAs) {
    if (isLasting() || failure.overQuota() && Context.current().getDeadline() == null) {
      made.restartTimeout(failure, engine.timeoutNow());
    }
    Duration wait = made.failed(treatedAs).orElseThrow(() -> made.exception(failure));
    if (isLasting()) {
      link.interrupted(made.exception(failure));
    }
    try {
      TimeUnit.NANOSECONDS.sleep(wait.toNanos());
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw made.cancelled(false, failure.endpoint());
    }
  }

  private Attempts attempted() {
    if (attempts == null) {
      attempts = engine.newStream();
    }
    attempts.begin();
    return attempts;
  }
}
