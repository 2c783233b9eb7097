package io.kindred.client;

import io.kindred.v1.DeleteRequest;
import io.kindred.v1.PutRequest;
import io.kindred.v1.TouchRequest;
import io.kindred.v1.TransactRequest;
import io.kindred.v1.UpdateRequest;
import java.time.Duration;

/**
 * Sets the start deadlines of one write's attempts. A node doesn't start a write after its
 * deadline. That lets the client resend the write to another node, without the risk that a thawed
 * node applies the first attempt on top of newer writes.
 */
final class StartDeadline {

  private static final long WINDOW_NANOS_MIN = 400_000_000;
  private static final long WAIT_NANOS_PER_CALL = 1_000_000;

  private final ClusterClock clock;
  private long byMicros;
  private long afterMicros;
  private long preparedNanos;

  /** The earliest local time at which the current attempt's deadline can pass. */
  private long passesNanos;

  private boolean wasLate;

  StartDeadline(ClusterClock clock) {
    this.clock = clock;
  }

  /**
   * Chooses the next attempt's deadline. Returns how many nanoseconds the attempt must run before
   * it is safe to resend.
   */
  long prepare(Object request, long uploadNanos) {
    if (request instanceof TransactRequest || isExactCount(request)) {
      return 0;
    }
    boolean movable =
        request instanceof PutRequest
            || request instanceof DeleteRequest
            || request instanceof TouchRequest;
    ClusterClock.Reading reading = clock.reading();
    preparedNanos = System.nanoTime();
    long age = preparedNanos - reading.readAt();
    if (wasLate
        || reading.micros() == 0
        || age > ClusterClock.LIFETIME
        || !(movable || request instanceof UpdateRequest)) {
      return Monitor.NEVER;
    }
    long window = WINDOW_NANOS_MIN + Math.max(2 * clock.slowest().get(), uploadNanos);
    window += clock.calls().get() * WAIT_NANOS_PER_CALL;
    passesNanos = preparedNanos + window;
    window += reading.lag();
    byMicros = Math.max(reading.micros() + age / 1000, afterMicros) + window / 1000;
    // Only the unresponsive node may know whether it has applied a CRDT update.
    return movable ? window : Monitor.NEVER;
  }

  @SuppressWarnings("unchecked") // Each branch returns the type that it matched.
  <Q> Q addTo(Q request) {
    if (byMicros == 0 && afterMicros == 0) {
      return request;
    }
    if (request instanceof PutRequest put) {
      return (Q) put.toBuilder().setOptions(options(put.getOptions())).build();
    }
    if (request instanceof DeleteRequest delete) {
      return (Q) delete.toBuilder().setOptions(options(delete.getOptions())).build();
    }
    if (request instanceof TouchRequest touch) {
      return (Q) touch.toBuilder().setOptions(options(touch.getOptions())).build();
    }
    UpdateRequest update = (UpdateRequest) request;
    return (Q) update.toBuilder().setOptions(options(update.getOptions())).build();
  }

  /** Records how long the attempt took, whether or not it succeeded. */
  void ended(Endpoint endpoint) {
    long took = System.nanoTime() - preparedNanos;
    if (byMicros != 0 && endpoint.health().mayLead() && took > clock.slowest().get()) {
      clock.slowest().accumulateAndGet(took, Math::max);
    }
  }

  /** Records a failed attempt, and returns how long the next one must wait. */
  Duration failed(Object request, AttemptFailure failure) {
    long leftNanos = passesNanos - System.nanoTime();
    // Nodes rely on a CRDT update not being retried before its first deadline has passed.
    boolean held = request instanceof UpdateRequest && afterMicros == 0;
    Duration hold = Duration.ZERO;
    // LATE_WRITE arrives as an unspecified reason. Mistaking another reason for it is safe.
    if (failure.detail().map(ErrorDetail::reason).orElse(null) == ErrorReason.UNSPECIFIED
        && failure.writeOutcome() == WriteOutcome.NOT_APPLIED) {
      wasLate = true;
      clock.refreshSoon();
    } else if (byMicros != 0
        && failure.writeOutcome() == WriteOutcome.UNKNOWN
        && (held || leftNanos <= 0)) {
      afterMicros = byMicros;
      hold = held ? Duration.ofNanos(leftNanos + ClusterClock.LAG_MAX) : hold;
    }
    byMicros = 0;
    return hold;
  }

  private io.kindred.v1.WriteOptions.Builder options(io.kindred.v1.WriteOptions given) {
    io.kindred.v1.WriteOptions.Builder options = given.toBuilder();
    if (byMicros != 0) {
      options.setStartByMicros(byMicros);
    }
    return afterMicros == 0 ? options : options.setStartAfterMicros(afterMicros);
  }

  /** The sequence number of an exact counter prevents duplicates. */
  private static boolean isExactCount(Object request) {
    return request instanceof UpdateRequest update
        && update.getChangesCount() == 1
        && !update.getChanges(0).getRunningTotal().getWriterId().isEmpty();
  }
}
