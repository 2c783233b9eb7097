package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.kindred.v1.PutRequest;
import io.kindred.v1.PutResponse;
import io.kindred.v1.TouchResponse;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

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
  void aLockIsLostOnTimeWhenNoNodeResponds() {
    scriptPuts(putResponse(true, 7));
    node.onTouch = (request, observer) -> {};
    long began = System.nanoTime();
    HeldLock lock = client.lock(KEY).withTtl(Duration.ofSeconds(1)).acquire();
    lock.lost().join();
    assertTrue(System.nanoTime() - began >= Duration.ofSeconds(1).toNanos());
    assertFalse(lock.isHeld());
  }
}
