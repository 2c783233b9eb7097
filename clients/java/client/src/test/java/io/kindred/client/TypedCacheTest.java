package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Status;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.kindred.v1.BatchWriteRequest;
import io.kindred.v1.ErrorDetail;
import io.kindred.v1.PutResponse;
import io.kindred.v1.TouchResponse;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.ObjectInputStream;
import java.io.ObjectOutputStream;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests the failures of a typed bucket's cache methods that a real node rarely produces. */
@Timeout(60)
class TypedCacheTest {

  private static final AtomicInteger NAMES = new AtomicInteger();

  private final ScriptedNode node = new ScriptedNode("cache-" + NAMES.incrementAndGet());
  private final KindredClient client =
      KindredClient.builder()
          .endpoints(node.name())
          .timeout(Duration.ofSeconds(30))
          .attempts(2)
          .channels(InProcessChannelBuilder::forName)
          .build();
  private final TypedBucket<String> texts = client.bucket("default", ValueCodec.text());

  @AfterEach
  void close() {
    client.close();
    node.close();
  }

  @Test
  void aLostBatchIsUnknownAndTheLaterKeysAreNotApplied() throws Exception {
    node.onBatchWrite = (request, observer) -> observer.onError(Status.UNAVAILABLE.asException());
    List<String> keys = IntStream.range(0, 1001).mapToObj(Integer::toString).toList();
    BulkWriteException thrown =
        assertThrows(BulkWriteException.class, () -> texts.deleteMany(keys));
    for (BulkWriteException error : List.of(thrown, (BulkWriteException) copy(thrown))) {
      assertEquals(keys, List.copyOf(error.failed().keySet()));
      assertEquals(WriteOutcome.UNKNOWN, error.failed().get("999").outcome());
      assertEquals(WriteOutcome.NOT_APPLIED, error.failed().get("1000").outcome());
      assertEquals(WriteOutcome.UNKNOWN, error.outcome());
      assertFalse(error.safeToRetry());
    }
    assertEquals(
        List.of(1000),
        node.batchWrites.stream().map(BatchWriteRequest::getMutationsCount).distinct().toList());
  }

  @Test
  void anEncodingErrorSendsNothing() {
    Map<String, String> entries = new LinkedHashMap<>();
    IntStream.range(0, 1000).forEach(place -> entries.put("key " + place, ""));
    entries.put("last", "\ud800");
    assertThrows(IllegalArgumentException.class, () -> texts.putMany(entries));
    assertEquals(List.of(), node.batchWrites);
  }

  @Test
  void putIfAbsentFailsIfALostAttemptMayHaveCreatedTheKey() {
    node.onPut =
        (request, observer) -> {
          if (node.puts.size() == 1) {
            observer.onError(Status.UNAVAILABLE.asException());
          } else {
            ScriptedNode.succeed(observer, PutResponse.newBuilder().setApplied(false).build());
          }
        };
    KindredException error = assertThrows(KindredException.class, () -> texts.putIfAbsent("k", ""));
    assertEquals(WriteOutcome.UNKNOWN, error.outcome());
    assertFalse(texts.putIfAbsent("k", ""));
  }

  @Test
  void aConflictingTouchDoesNotRewriteAKeyWithoutSiblings() {
    ErrorDetail.Builder conflict =
        ScriptedNode.detail(
            io.kindred.v1.ErrorReason.ERROR_REASON_CONFLICT,
            io.kindred.v1.WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
            true);
    node.onGet =
        (request, observer) -> ScriptedNode.succeed(observer, ScriptedNode.found("c", "v"));
    node.onTouch =
        (request, observer) -> {
          if (node.gets.isEmpty()) {
            observer.onError(ScriptedNode.failure(Status.Code.FAILED_PRECONDITION, conflict));
          } else {
            ScriptedNode.succeed(observer, TouchResponse.newBuilder().setApplied(true).build());
          }
        };
    assertTrue(texts.withResolver(TypedResolver.lastWriter()).touch("k", Duration.ofHours(1)));
    assertEquals(List.of(), node.puts);
  }

  private static Object copy(Object original) throws IOException, ClassNotFoundException {
    ByteArrayOutputStream bytes = new ByteArrayOutputStream();
    try (ObjectOutputStream out = new ObjectOutputStream(bytes)) {
      out.writeObject(original);
    }
    return new ObjectInputStream(new ByteArrayInputStream(bytes.toByteArray())).readObject();
  }
}
