package io.kindred.client;

import com.google.common.util.concurrent.ListenableFuture;
import com.google.common.util.concurrent.Uninterruptibles;
import io.grpc.ConnectivityState;
import io.grpc.Context;
import io.grpc.ManagedChannel;
import io.kindred.v1.ProbeRequest;
import io.kindred.v1.ProbeResponse;
import io.kindred.v1.ProbeServiceGrpc;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.RejectedExecutionException;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;
import java.util.function.Function;
import java.util.function.Supplier;

/**
 * A node address and its channel. gRPC reconnects automatically, but its backoff grows to two
 * minutes and is not configurable. This class resets the backoff every second so that a recovered
 * node is used again quickly.
 */
final class Endpoint {

  private static final long RECONNECT_MILLIS = 1_000;

  /** How long a connection attempt may take before requests go to other nodes. */
  private static final long CONNECT_NANOS = 1_000_000_000L;

  private final String address;
  private final ManagedChannel channel;
  private final ReceivedBytes received = new ReceivedBytes();
  private final CallWindow largeCalls = CallWindow.forLargeCalls(System::nanoTime);
  private final StreamConnections streams;
  private final StreamConnections leaseCalls;
  private final ScheduledExecutorService timer;

  /** When the current connection attempt started. */
  private volatile long connectingNanos = System.nanoTime();

  private final EndpointHealth health = new EndpointHealth(System.nanoTime());
  private volatile long probedNanos = System.nanoTime() - ClusterClock.LIFETIME;

  private final ExpectedIdentity expected;

  /** The probe of the current connection, or null. */
  private volatile Future<ProbeResponse> reported;

  private final long createdNanos = System.nanoTime();
  private volatile boolean wasReached;

  private Batcher batcher;

  Endpoint(
      String address,
      ExpectedIdentity expected,
      Function<ReceivedBytes, ManagedChannel> connectCalls,
      Supplier<ManagedChannel> connectStreams,
      ScheduledExecutorService timer) {
    this.address = address;
    this.expected = expected;
    this.channel = connectCalls.apply(received);
    this.streams = new StreamConnections(connectStreams, timer);
    this.leaseCalls = new StreamConnections(connectStreams, timer);
    this.timer = timer;
    watch(channel.getState(true));
  }

  String address() {
    return address;
  }

  /** Returns the channel for unary calls and batches. */
  ManagedChannel channel() {
    return channel;
  }

  /** Returns the batcher for this endpoint's calls, which the first call creates. */
  synchronized Batcher batcher(Batcher.Settings settings) {
    if (batcher == null) {
      batcher = new Batcher(channel, timer, settings);
    }
    return batcher;
  }

  CallWindow largeCalls() {
    return largeCalls;
  }

  ReceivedBytes received() {
    return received;
  }

  EndpointHealth health() {
    return health;
  }

  /** Returns when the last probe ended. */
  long probedNanos() {
    return probedNanos;
  }

  void probed(long nowNanos) {
    probedNanos = nowNanos;
  }

  /** Returns true if the endpoint is connected and not ejected. */
  boolean isReady() {
    return connect() == ConnectivityState.READY && !health.isEjected();
  }

  /** Works like {@link #isReady} for a leader, which may be ejected for being busy. */
  boolean mayLead() {
    return connect() == ConnectivityState.READY && health.mayLead();
  }

  /** Returns when the first connection attempt started. */
  long createdNanos() {
    return createdNanos;
  }

  /** Returns true if any connection has ever been verified. */
  boolean wasReached() {
    return wasReached;
  }

  StreamConnections streams() {
    return streams;
  }

  /** Returns the connections on which renewals and releases of locks avoid all other calls. */
  StreamConnections leaseCalls() {
    return leaseCalls;
  }

  /** Passes each of this endpoint's channels to a function that shuts it down. */
  void close(Consumer<ManagedChannel> shutDown) {
    shutDown.accept(channel);
    streams.close(shutDown);
    leaseCalls.close(shutDown);
  }

  /**
   * From now on, a connection counts only after it has reported this identity. An advertised
   * address can lead to another node or cluster.
   */
  void expect(long identity) {
    boolean first = expected.get() == 0;
    expected.set(identity);
    if (first) {
      wasReached = false;
      verify();
    }
  }

  boolean isVerified() {
    Future<ProbeResponse> probe = reported;
    try {
      return expected.get() == 0
          || probe != null
              && probe.isDone()
              && Uninterruptibles.getUninterruptibly(probe).getIdentity() == expected.get();
    } catch (ExecutionException noIdentity) {
      return false;
    }
  }

  private synchronized void verify() {
    reported = null;
    if (expected.get() != 0 && channel.getState(false) == ConnectivityState.READY) {
      Context.ROOT.run(this::probe);
    }
    noteReached();
  }

  private void probe() {
    ListenableFuture<ProbeResponse> probe =
        ProbeServiceGrpc.newFutureStub(channel).probe(ProbeRequest.getDefaultInstance());
    reported = probe;
    probe.addListener(this::noteReached, Runnable::run);
  }

  private void noteReached() {
    if (channel.getState(false) == ConnectivityState.READY && isVerified()) {
      wasReached = true;
    }
  }

  /** Returns the connection state, and starts connecting if the channel is idle. */
  ConnectivityState connect() {
    ConnectivityState state = channel.getState(false);
    if (state == ConnectivityState.READY && !isVerified()) {
      return ConnectivityState.TRANSIENT_FAILURE;
    }
    if (state != ConnectivityState.IDLE) {
      return state;
    }
    connectingNanos = System.nanoTime();
    return channel.getState(true);
  }

  /**
   * Returns true if the channel is connected or started connecting less than a second ago. Without
   * the one-second limit, a dead host would look usable, because its channel spends most of its
   * time waiting for a connection attempt to time out.
   */
  boolean isUsable(long nowNanos) {
    return switch (connect()) {
      case READY -> true;
      case IDLE, CONNECTING -> nowNanos - connectingNanos < CONNECT_NANOS;
      case TRANSIENT_FAILURE, SHUTDOWN -> false;
    };
  }

  private void watch(ConnectivityState state) {
    if (state == ConnectivityState.SHUTDOWN) {
      return;
    }
    channel.notifyWhenStateChanged(
        state,
        () -> {
          ConnectivityState next = channel.getState(false);
          if (next == ConnectivityState.TRANSIENT_FAILURE) {
            reconnectLater();
          }
          watch(next);
          verify();
        });
  }

  private void reconnectLater() {
    try {
      timer.schedule(
          () -> {
            if (channel.getState(false) == ConnectivityState.TRANSIENT_FAILURE) {
              channel.resetConnectBackoff();
              reconnectLater();
            }
          },
          RECONNECT_MILLIS,
          TimeUnit.MILLISECONDS);
    } catch (RejectedExecutionException closed) {
      // The client is closing, which also closes this channel.
    }
  }

  @Override
  public String toString() {
    return address;
  }
}
