package io.kindred.client;

import io.grpc.Context;
import io.grpc.StatusRuntimeException;
import io.grpc.stub.StreamObserver;
import io.kindred.v1.KeyValueServiceGrpc;
import io.kindred.v1.WaitForLockRequest;
import io.kindred.v1.WaitForLockResponse;
import java.time.Duration;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.Future;

/** One wait in the queue of a lock. Unlike a {@link ResumedStream}, it occupies no thread. */
final class LockTurn implements StreamObserver<WaitForLockResponse> {

  /** A node sends a heartbeat every 5 seconds. */
  private static final Duration SILENCE_MAX = Duration.ofSeconds(15);

  private final CompletableFuture<Boolean> ready;
  private final Monitor.Flight flight;
  private volatile Future<?> silence;

  private LockTurn(CompletableFuture<Boolean> ready, Monitor.Flight flight) {
    this.ready = ready;
    this.flight = flight;
    this.silence = flight.abandonAfter(SILENCE_MAX);
  }

  /**
   * Starts to wait. The result is false if the call fails. The next put reports any problem that
   * lasts. Complete the future to cancel the call.
   */
  static CompletableFuture<Boolean> await(
      Engine engine, Context caller, Trace trace, Key key, String waiterId, boolean leave) {
    Endpoint endpoint;
    StreamConnections.Lease lease;
    try {
      synchronized (engine.pool()) {
        endpoint = engine.pool().leastBusy(Set.of(), null, false);
        lease = endpoint.streams().lease();
      }
    } catch (StatusRuntimeException e) {
      // The client is closed, or its region has no endpoint.
      return CompletableFuture.completedFuture(false);
    }
    CompletableFuture<Boolean> ready = new CompletableFuture<>();
    Context.CancellableContext call = caller.withCancellation();
    Runnable interrupt = () -> call.cancel(null);
    Monitor.Flight flight = engine.pool().monitor().stream(endpoint, false, interrupt);
    engine.pool().regions().onSwitch().add(interrupt);
    ready.whenComplete(
        (result, error) -> {
          interrupt.run();
          engine.pool().regions().onSwitch().remove(interrupt);
          flight.end();
          lease.release();
        });
    WaitForLockRequest request =
        WaitForLockRequest.newBuilder()
            .setKey(Requests.key(key))
            .setWaiterId(waiterId)
            .setLeave(leave)
            .build();
    var stub = KeyValueServiceGrpc.newStub(trace.addTo(lease.channel()));
    call.run(() -> stub.waitForLock(request, new LockTurn(ready, flight)));
    return ready;
  }

  @Override
  public void onNext(WaitForLockResponse message) {
    silence.cancel(false);
    if (message.getReady()) {
      ready.complete(true);
    } else {
      silence = flight.abandonAfter(SILENCE_MAX);
    }
  }

  @Override
  public void onError(Throwable error) {
    onCompleted();
  }

  @Override
  public void onCompleted() {
    silence.cancel(false);
    ready.complete(false);
  }
}
