package io.kindred.client;

import io.grpc.Channel;
import io.grpc.MethodDescriptor;
import java.time.Duration;
import java.util.HashMap;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.LongSupplier;
import java.util.function.Supplier;

/**
 * Decides which of the concurrent calls to one endpoint share a {@link BatchStream}. Batching
 * replaces only the transport of a call's first attempt, so timeouts, retries and errors work as
 * they do for a unary RPC. docs/adr/0029-automatic-batching.md explains the limits.
 *
 * <p>This object's lock also guards the state of its streams.
 */
final class Batcher {

  /** With fewer calls in flight, most messages would carry one call, which saves nothing. */
  static final int CALLS_MIN = 8;

  /** A node runs at most 1,024 operations of a stream at once, so later calls would wait. */
  static final int CALLS_MAX = 512;

  private static final int RESPONSE_BYTES_MAX = 64 << 10;

  /** How long calls stay unary after a stream fails or a large response arrives. */
  private static final long PAUSE_NANOS = TimeUnit.SECONDS.toNanos(10);

  /**
   * Calls stay unary while no result has arrived for this long. An overloaded node stalls a stream,
   * but rejects a unary call, which can then be retried on another node.
   */
  private static final long STALL_NANOS = TimeUnit.MILLISECONDS.toNanos(100);

  /**
   * The client's settings that affect batching.
   *
   * @param token supplies the access token
   * @param timeout the longest timeout that a call can have
   * @param forced true to batch calls even if an interceptor would miss them
   * @param clock returns monotonic nanoseconds
   */
  record Settings(
      Optional<Supplier<String>> token, Duration timeout, boolean forced, LongSupplier clock) {}

  private final Channel channel;
  private final ScheduledExecutorService timer;
  private final Settings settings;
  private final CallWindow window;

  /** Counts first attempts, whether or not they are batched. */
  private final AtomicInteger inFlight = new AtomicInteger();

  /** When each method last returned a large response. */
  private final Map<MethodDescriptor<?, ?>, Long> largeResponseNanos = new HashMap<>();

  /** True if the endpoint has served an empty stream, and no stream has failed since. */
  private boolean verified;

  private boolean hasServedStream;
  private volatile boolean intercepted;
  private long pausedUntilNanos;

  /** The empty stream that checks whether the endpoint serves pipelines, or null. */
  private BatchStream probe;

  /** The most recent stream for calls, or null. */
  private BatchStream stream;

  /** Counts the calls on all streams, including canceled calls that the node may still execute. */
  private int pending;

  /** Since when the pending calls have waited without any result. */
  private long waitingSinceNanos;

  Batcher(Channel channel, ScheduledExecutorService timer, Settings settings) {
    this.channel = channel;
    this.timer = timer;
    this.settings = settings;
    this.window = CallWindow.forSmallCalls(settings.clock());
    this.pausedUntilNanos = now();
  }

  Settings settings() {
    return settings;
  }

  CallWindow window() {
    return window;
  }

  /** Returns true if no call is batched, because an interceptor would miss it. */
  boolean isOff() {
    return intercepted && !settings.forced();
  }

  /**
   * Returns true if a stream has failed recently, as it does when its node drains. An endpoint that
   * never served streams may be healthy.
   */
  synchronized boolean hasLostStream() {
    return hasServedStream && now() - pausedUntilNanos < 0;
  }

  /** Counts a first attempt until {@link #leave}, and returns true if batching it would pay off. */
  boolean enter() {
    return inFlight.incrementAndGet() >= CALLS_MIN;
  }

  void leave() {
    inFlight.decrementAndGet();
  }

  /** Queues a call, or returns false if it must be sent as a unary RPC. */
  synchronized boolean submit(
      MethodDescriptor<?, ?> method, StreamedCall call, Optional<String> token) {
    long now = now();
    if (isOff()) {
      return false;
    }
    if (!verified) {
      if (probe == null && now - pausedUntilNanos >= 0) {
        window.narrow();
        probe = new BatchStream(this, channel, timer, token, now);
        probe.retire();
      }
      return false;
    }
    if (pending == 0) {
      waitingSinceNanos = now;
    }
    Long large = largeResponseNanos.get(method);
    // During a burst, it can take the client itself that long to get from a result to the next
    // call.
    boolean stalled = now - waitingSinceNanos >= STALL_NANOS && !window.hasWaiting();
    if (pending >= CALLS_MAX || stalled || (large != null && now - large < PAUSE_NANOS)) {
      return false;
    }
    if (stream == null || !stream.isOpen(now)) {
      stream = new BatchStream(this, channel, timer, token, now);
    }
    if (!stream.offer(call, token)) {
      return false;
    }
    pending++;
    return true;
  }

  /** Records the size of a response. Large responses would delay the results behind them. */
  void observe(MethodDescriptor<?, ?> method, int responseBytes) {
    if (responseBytes > RESPONSE_BYTES_MAX) {
      synchronized (this) {
        largeResponseNanos.put(method, now());
      }
    }
  }

  /** Records that a call's result has arrived. */
  synchronized void responded() {
    pending--;
    waitingSinceNanos = now();
  }

  /** Records that some calls will never get a result. */
  synchronized void release(int calls) {
    pending -= calls;
  }

  /** Records that the channel has an interceptor that the client didn't install. */
  synchronized void intercepted() {
    intercepted = true;
  }

  synchronized void ended(BatchStream ended, boolean succeeded) {
    if (ended == probe) {
      probe = null;
      verified = succeeded;
      hasServedStream |= succeeded;
    }
    if (!succeeded) {
      pause();
    }
  }

  /** Lets the calls start that waited for a probe. The caller must not hold the lock. */
  void afterStream() {
    if (!isProbing()) {
      window.widen();
    }
  }

  /** Stops batching until a later probe succeeds. */
  synchronized void pause() {
    verified = false;
    pausedUntilNanos = now() + PAUSE_NANOS;
  }

  /** Returns true while an empty stream is checking the endpoint. */
  synchronized boolean isProbing() {
    return probe != null;
  }

  private long now() {
    return settings.clock().getAsLong();
  }
}
