package io.kindred.client;

import io.grpc.Context;
import io.grpc.Status;
import io.grpc.stub.StreamObserver;
import io.kindred.v1.ProbeRequest;
import io.kindred.v1.ProbeResponse;
import io.kindred.v1.ProbeServiceGrpc;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;

/**
 * Probes the endpoints on which calls are waiting, and cancels the calls of an unresponsive one. It
 * ticks only while the client is in use and has more than one endpoint.
 */
final class Monitor {

  /** The window of a flight that is never safe to resend. */
  static final long NEVER = Long.MAX_VALUE;

  static final Status UNRESPONSIVE =
      Status.UNAVAILABLE.withDescription("the node stopped responding");

  private static final long TICK_MILLIS = 100;
  private static final int IDLE_TICKS_MAX = 10;
  private static final long PROBE_TIMEOUT_MILLIS = 1_000;

  /** Fewer bytes in a tick, such as the response to a probe, aren't progress. */
  private static final long PROGRESS_BYTES_MIN = 1024;

  /** Any other status comes from the node. */
  static final Set<Status.Code> SILENT_CODES =
      Set.of(
          Status.Code.UNAVAILABLE,
          Status.Code.DEADLINE_EXCEEDED,
          Status.Code.CANCELLED,
          Status.Code.UNKNOWN);

  private final EndpointPool pool;
  private final ScheduledExecutorService timer;
  private final ClusterClock clock = new ClusterClock();
  private final Uploads uploads = new Uploads();
  private final Set<Flight> flights = ConcurrentHashMap.newKeySet();
  private final AtomicInteger ticksLeft = new AtomicInteger();

  /** The probes in flight. This object's lock guards them and the health of the endpoints. */
  private final Map<Endpoint, Probe> probes = new HashMap<>();

  Monitor(EndpointPool pool, ScheduledExecutorService timer) {
    this.pool = pool;
    this.timer = timer;
  }

  Uploads uploads() {
    return uploads;
  }

  ClusterClock clock() {
    return clock;
  }

  /** Watches an attempt, which is safe to resend after {@code windowNanos}. */
  Flight call(Endpoint endpoint, long windowNanos, Runnable cancel) {
    return begin(new Flight(endpoint, false, false, windowNanos, cancel));
  }

  Flight stream(Endpoint endpoint, boolean watch, Runnable cancel) {
    return begin(new Flight(endpoint, true, watch, 0, cancel));
  }

  boolean isIdle() {
    return ticksLeft.get() == 0;
  }

  /**
   * Returns true if a write should wait for {@link #check}. Without the cluster's clock, or with a
   * long deadline, it couldn't leave a frozen node.
   */
  boolean isUnchecked(Endpoint endpoint, Object request) {
    return pool.hasSeveral()
        && !endpoint.health().isEjected()
        && (System.nanoTime() - endpoint.probedNanos() >= ClusterClock.LIFETIME
            || uploads.isLong(request));
  }

  /** Probes an endpoint. The future completes when the probe ends or the endpoint is ejected. */
  CompletableFuture<Void> check(Endpoint endpoint, Duration within) {
    List<Runnable> actions = new ArrayList<>();
    CompletableFuture<Void> checked = probe(endpoint, actions).checked.copy();
    actions.forEach(Runnable::run);
    keepRunning();
    if (within.toMillis() < PROBE_TIMEOUT_MILLIS) {
      timer.schedule(() -> checked.complete(null), within.toNanos(), TimeUnit.NANOSECONDS);
    }
    return checked;
  }

  private Flight begin(Flight flight) {
    if (pool.hasSeveral()) {
      flights.add(flight);
      clock.calls().addAndGet(flight.stream ? 0 : 1);
      keepRunning();
    }
    return flight;
  }

  private void keepRunning() {
    if (ticksLeft.get() < IDLE_TICKS_MAX && ticksLeft.getAndSet(IDLE_TICKS_MAX) == 0) {
      clock.slowest().set(0);
      schedule();
    }
  }

  private void schedule() {
    // Ticks are random, so that they can't fall in step with a node whose CPU is throttled.
    long millis = TICK_MILLIS / 2 + ThreadLocalRandom.current().nextLong(TICK_MILLIS);
    try {
      timer.schedule(this::tick, millis, TimeUnit.MILLISECONDS);
    } catch (RejectedExecutionException closed) {
      // The client is closed, which ends every flight.
    }
  }

  private void tick() {
    if (!flights.isEmpty() || ticksLeft.decrementAndGet() > 0) {
      schedule();
    }
    // The actions can run the program's callbacks, so they must not hold the lock.
    decide(pool.all()).forEach(Runnable::run);
  }

  private synchronized List<Runnable> decide(List<Endpoint> endpoints) {
    long now = System.nanoTime();
    List<Runnable> actions = new ArrayList<>();
    List<EndpointHealth> all = endpoints.stream().map(Endpoint::health).toList();
    for (Endpoint endpoint : endpoints) {
      // While a probe waits behind an upload, only small window updates arrive.
      boolean waits =
          endpoint.health().trustsWindowUpdates(now)
              && flights.stream().anyMatch(one -> one.upload && one.health == endpoint.health());
      if (endpoint.received().take() >= (waits ? 1 : PROGRESS_BYTES_MIN)) {
        endpoint.health().progressed(now);
      }
    }
    EndpointHealth.judge(now, all);
    for (Flight flight : flights) {
      long waited = now - flight.startedNanos;
      boolean waiting = !flight.stream && waited >= EndpointHealth.LATE_MARGIN;
      flight.health.addLoad(waiting, flight.stream, flight.watch);
      boolean stuck = flight.watch ? flight.health.isDown() : flight.health.isUnresponsive();
      if (stuck && waited >= flight.windowNanos) {
        flight.abandoned = true;
        actions.add(flight.cancel);
      }
    }
    for (Probe probe : probes.values()) {
      if (probe.endpoint.health().isEjected()) {
        actions.add(() -> probe.checked.complete(null));
      }
    }
    for (EndpointHealth due : EndpointHealth.dueForProbe(now, all, clock.tick(now))) {
      probe(endpoints.get(all.indexOf(due)), actions);
    }
    return actions;
  }

  /** Returns the endpoint's probe. If that is new, adds the action that sends it. */
  private synchronized Probe probe(Endpoint endpoint, List<Runnable> actions) {
    if (!probes.containsKey(endpoint)) {
      Probe probe = new Probe(endpoint);
      probes.put(endpoint, probe);
      endpoint.health().probeSent(probe.sentNanos);
      actions.add(Context.ROOT.wrap(probe::send));
    }
    return probes.get(endpoint);
  }

  /** An attempt or a stream that is in progress. */
  final class Flight {
    private final EndpointHealth health;
    private final boolean stream;
    private final boolean watch;
    private final long windowNanos;
    private final Runnable cancel;
    private final long startedNanos = System.nanoTime();
    private volatile boolean upload;
    private volatile boolean abandoned;

    private Flight(
        Endpoint endpoint, boolean stream, boolean watch, long windowNanos, Runnable cancel) {
      this.health = endpoint.health();
      this.stream = stream;
      this.watch = watch;
      this.windowNanos = windowNanos;
      this.cancel = cancel;
    }

    void markAsUpload() {
      upload = true;
    }

    void end() {
      if (flights.remove(this) && !stream) {
        clock.calls().decrementAndGet();
      }
    }

    /** Cancels the flight after a delay, unless the returned future is canceled first. */
    Future<?> abandonAfter(Duration delay) {
      Runnable abandon =
          () -> {
            abandoned = true;
            cancel.run();
          };
      try {
        return timer.schedule(abandon, delay.toNanos(), TimeUnit.NANOSECONDS);
      } catch (RejectedExecutionException closed) {
        // The client is closed, which ends every flight.
        return CompletableFuture.completedFuture(null);
      }
    }

    /** Returns the status, or one that is retried if the monitor has canceled the flight. */
    Status explain(Status status) {
      return abandoned && status.getCode() == Status.Code.CANCELLED ? UNRESPONSIVE : status;
    }
  }

  private final class Probe implements StreamObserver<ProbeResponse> {
    private final Endpoint endpoint;
    private final long sentNanos = System.nanoTime();
    private final CompletableFuture<Void> checked = new CompletableFuture<>();
    private long clockMicros;

    Probe(Endpoint endpoint) {
      this.endpoint = endpoint;
    }

    void send() {
      try {
        ProbeServiceGrpc.newStub(endpoint.channel())
            .withDeadlineAfter(PROBE_TIMEOUT_MILLIS, TimeUnit.MILLISECONDS)
            .probe(ProbeRequest.getDefaultInstance(), this);
      } catch (RuntimeException thrownByInterceptor) {
        onError(thrownByInterceptor);
      }
    }

    @Override
    public void onNext(ProbeResponse response) {
      clockMicros = response.getClockMicros();
    }

    @Override
    public void onError(Throwable error) {
      ended(!SILENT_CODES.contains(Status.fromThrowable(error).getCode()));
    }

    @Override
    public void onCompleted() {
      ended(true);
    }

    private void ended(boolean responded) {
      synchronized (Monitor.this) {
        long now = System.nanoTime();
        probes.remove(endpoint);
        endpoint.health().probeEnded(now - sentNanos, responded);
        if (responded && !endpoint.health().isEjected()) {
          clock.set(now, clockMicros, now - sentNanos);
        }
        endpoint.probed(now);
      }
      checked.complete(null);
    }
  }
}
