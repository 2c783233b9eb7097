package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Context;
import io.grpc.Status;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.kindred.v1.PutRequest;
import io.kindred.v1.PutResponse;
import io.kindred.v1.TouchResponse;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.BooleanSupplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Tests conditional writes and locks against a scripted node. */
@Timeout(60)
class LockTest {

  private static final AtomicInteger NAMES = new AtomicInteger();
  private static final Key KEY = Key.of("locks", "reports");

  private final ScriptedNode node = new ScriptedNode("lock-" + NAMES.incrementAndGet());
  private final KindredClient client =
      KindredClient.builder()
          .endpoints(node.name())
          .timeout(Duration.ofSeconds(30))
          .defaultWrite(WriteOptions.at(Consistency.ONE))
          .channels(InProcessChannelBuilder::forName)
          .build();

  @AfterEach
  void close() {
    client.close();
    node.close();
  }

  private static PutResponse putResponse(boolean applied, long revision) {
    return PutResponse.newBuilder()
        .setApplied(applied)
        .setRevision(revision)
        .setContext(ScriptedNode.bytes("revision " + revision))
        .build();
  }

  private void scriptPuts(PutResponse... responses) {
    AtomicInteger next = new AtomicInteger();
    node.onPut =
        (request, observer) -> ScriptedNode.succeed(observer, responses[next.getAndIncrement()]);
  }

  @Test
  void sendsAConditionalWriteAsLinearizable() {
    scriptPuts(putResponse(true, 7));
    ConditionalResult result = client.when(Condition.revision(6)).put(KEY, Value.of("x"));
    assertTrue(result.applied());
    assertEquals(7, result.revision());
    PutRequest request = node.puts.get(0);
    assertEquals(6, request.getCondition().getRevision());
    assertEquals(
        io.kindred.v1.ConsistencyLevel.CONSISTENCY_LEVEL_LINEARIZABLE,
        request.getOptions().getConsistency());
  }

  @Test
  void aFalseConditionAfterALostResponseIsDefiniteOnlyForRevisions() {
    for (Condition condition : List.of(Condition.absent(), Condition.revision(6))) {
      AtomicInteger sent = new AtomicInteger();
      node.puts.clear();
      node.onPut =
          (request, observer) -> {
            if (sent.getAndIncrement() == 0) {
              observer.onError(Status.UNAVAILABLE.asRuntimeException());
            } else {
              ScriptedNode.succeed(observer, putResponse(false, 9));
            }
          };
      ConditionalResult.NotApplied rejected =
          assertInstanceOf(
              ConditionalResult.NotApplied.class, client.when(condition).put(KEY, Value.of("x")));
      assertEquals(
          condition instanceof Condition.Revision ? WriteOutcome.NOT_APPLIED : WriteOutcome.UNKNOWN,
          rejected.outcome());
      assertEquals(
          List.of(false, true),
          node.puts.stream().map(put -> put.getOptions().getRetry()).toList());
    }
  }

  @Test
  void waitsForALockAndReleasesItWithItsContext() {
    scriptPuts(putResponse(false, 1), putResponse(false, 1), putResponse(true, 7));
    HeldLock lock = client.lock(KEY).acquire();
    assertTrue(lock.isHeld());
    assertEquals(7, lock.token());
    lock.close();
    assertFalse(lock.isHeld());
    assertTrue(lock.lost().isDone());
    assertEquals(ScriptedNode.bytes("revision 7"), node.deletes.get(0).getContext());
  }

  @Test
  void aCommitHasOnlyOneLock() {
    scriptPuts(putResponse(true, 7), putResponse(true, 8));
    HeldLock ann = client.lock(KEY).withTtl(Duration.ofHours(1)).acquire();
    HeldLock ben = client.lock(Key.of("locks", "ben")).withTtl(Duration.ofHours(1)).acquire();
    var transaction = client.transaction().attachTo(ann).attachTo(ann).delete(KEY);
    assertThrows(IllegalStateException.class, () -> transaction.attachTo(ben));
    // The node doesn't implement transactions.
    assertThrows(KindredException.class, transaction::commit);
    assertEquals(transaction, transaction.attachTo(ben));
  }

  @Test
  void acquireTimesOut() {
    scriptPuts(putResponse(false, 1));
    KindredLock lock = client.lock(KEY).withPatience(Duration.ZERO);
    KindredException error = assertThrows(KindredException.class, lock::acquire);
    assertEquals(ErrorReason.KEY_EXISTS, error.reason());
    assertEquals(WriteOutcome.NOT_APPLIED, error.outcome());
  }

  @Test
  void aLockIsLostWhenATouchIsRejected() {
    scriptPuts(putResponse(true, 7));
    AtomicInteger touches = new AtomicInteger();
    node.onTouch =
        (request, observer) -> {
          if (touches.incrementAndGet() < 2) {
            ScriptedNode.succeed(observer, TouchResponse.newBuilder().setApplied(true).build());
          } else {
            observer.onError(
                ScriptedNode.failure(
                    Status.Code.FAILED_PRECONDITION,
                    ScriptedNode.detail(
                        io.kindred.v1.ErrorReason.ERROR_REASON_CONFLICT,
                        io.kindred.v1.WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
                        true)));
          }
        };
    HeldLock lock = client.lock(KEY).withTtl(Duration.ofSeconds(10)).acquire();
    lock.lost().join();
    assertEquals(2, touches.get());
    assertFalse(lock.isHeld());
  }

  @Test
  void aSlowRenewalContinuesWhenTheNextOneStarts() {
    scriptPuts(putResponse(true, 7));
    AtomicReference<Context> first = new AtomicReference<>();
    CompletableFuture<Boolean> wasCanceled = new CompletableFuture<>();
    node.onTouch =
        (request, observer) -> {
          if (!first.compareAndSet(null, Context.current())) {
            wasCanceled.complete(first.get().isCancelled());
          }
        };
    HeldLock lock = client.lock(KEY).withTtl(Duration.ofSeconds(4)).acquire();
    assertFalse(wasCanceled.join());
    lock.close();
  }

  @Test
  void aLockIsLostOnTimeWhenNoNodeResponds() {
    scriptPuts(putResponse(true, 7));
    node.onTouch = (request, observer) -> {};
    long began = System.nanoTime();
    HeldLock lock = client.lock(KEY).withTtl(Duration.ofSeconds(1)).acquire();
    lock.lost().join();
    assertTrue(System.nanoTime() - began >= Duration.ofSeconds(1).toNanos());
    assertFalse(lock.isHeld());
  }

  /**
   * The steps are a put whose response is lost, its retry, a touch, and the work under the lock.
   */
  @ParameterizedTest
  @CsvSource({"1,false", "2,false", "3,false", "4,false", "1,true", "2,true", "3,true", "4,true"})
  void aLockIsFreeAfterCancellationAtAnyStep(int step, boolean interrupts) {
    AtomicLong canceledNanos = new AtomicLong();
    Context.CancellableContext request = Context.current().withCancellation();
    Runnable cancel = interrupts ? Thread.currentThread()::interrupt : () -> request.cancel(null);
    AtomicInteger steps = new AtomicInteger();
    BooleanSupplier cancels =
        () -> {
          boolean isDue = steps.incrementAndGet() == step;
          if (isDue) {
            canceledNanos.set(System.nanoTime());
            cancel.run();
          }
          return isDue;
        };
    node.onPut =
        (put, observer) -> {
          if (cancels.getAsBoolean()) {
            return;
          }
          if (node.puts.size() == 1) {
            observer.onError(Status.UNAVAILABLE.asRuntimeException());
            return;
          }
          boolean isOurs =
              put.getOptions().getRequestId().equals(node.puts.get(0).getOptions().getRequestId());
          PutResponse.Builder response = putResponse(isOurs, 7).toBuilder();
          response.getReportBuilder().setReplayed(isOurs);
          ScriptedNode.succeed(observer, response.build());
        };
    node.onTouch =
        (touch, observer) -> {
          if (!cancels.getAsBoolean()) {
            ScriptedNode.succeed(observer, TouchResponse.newBuilder().setApplied(true).build());
          }
        };
    Runnable work =
        request.wrap(
            () -> {
              try (HeldLock lock = client.lock(KEY).withTtl(Duration.ofHours(1)).acquire()) {
                assertTrue(lock.isHeld() && cancels.getAsBoolean());
              }
            });
    if (step < 4) {
      assertEquals(Status.Code.CANCELLED, assertThrows(KindredException.class, work::run).code());
    } else {
      work.run();
    }
    assertEquals(interrupts, Thread.interrupted());
    while (node.deletes.isEmpty()) {
      assertFalse(Thread.interrupted(), "the lock is still held");
      Thread.yield();
    }
    long millis = (System.nanoTime() - canceledNanos.get()) / 1_000_000;
    System.getLogger("LockTest")
        .log(System.Logger.Level.INFO, "the lock was free after {0} ms", millis);
    assertEquals(ScriptedNode.bytes("revision 7"), node.deletes.get(0).getContext());
  }

  @Test
  void aClosedClientSaysSo() {
    client.close();
    KindredException error = assertThrows(KindredException.class, client.lock(KEY)::acquire);
    assertTrue(error.getMessage().contains("the client is closed"), error::getMessage);
  }
}
