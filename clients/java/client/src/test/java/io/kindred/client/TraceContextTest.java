package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.kindred.v1.BatchGetResponse;
import io.kindred.v1.ScanResponse;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

/** {@link BatchingTest} covers the operations on streams. */
class TraceContextTest {

  private static final Key KEY = Key.of("default", "k");

  private final ScriptedNode node = new ScriptedNode("trace-context");
  private final AtomicInteger calls = new AtomicInteger();
  private Supplier<Map<String, String>> source =
      () -> Map.of("traceparent", "p" + calls.incrementAndGet(), "tracestate", "a=1");
  private final KindredClient client =
      KindredClient.builder()
          .endpoints(node.name())
          .timeout(Duration.ofMinutes(5))
          .channels(InProcessChannelBuilder::forName)
          .traceContext(() -> source.get())
          .build();

  @AfterEach
  void close() {
    client.close();
    node.close();
  }

  static List<String> headers(ScriptedNode node) {
    return node.headers.stream()
        .map(each -> header(each, "traceparent") + " " + header(each, "tracestate"))
        .toList();
  }

  private static String header(Metadata headers, String name) {
    return headers.get(Metadata.Key.of(name, Metadata.ASCII_STRING_MARSHALLER));
  }

  @Test
  void callsBatchesAndScansSendHeaders() {
    node.onBatchGet =
        (request, observer) ->
            ScriptedNode.succeed(
                observer,
                BatchGetResponse.newBuilder().setResult(ScriptedNode.absent("c")).build());
    node.onScan =
        (request, observer) ->
            ScriptedNode.succeed(observer, ScanResponse.newBuilder().setDone(true).build());
    client.get(KEY);
    client.batchGet(List.of(KEY));
    client.scan(KeyRange.all("default")).forEach(row -> {});
    assertEquals(List.of("p1 a=1", "p2 a=1", "p3 a=1"), headers(node));
  }

  @Test
  void theStepsAndRetriesOfAnOperationSendTheSameContext() {
    node.onPut =
        (request, observer) -> {
          if (node.puts.size() == 1) {
            observer.onError(Status.UNAVAILABLE.asRuntimeException());
          } else {
            ScriptedNode.succeed(observer, ScriptedNode.stored("c", 1));
          }
        };
    client.update(KEY, current -> Update.put(Value.of("v")));
    client.get(KEY);
    assertEquals(List.of("p1 a=1", "p1 a=1", "p1 a=1", "p2 a=1"), headers(node));
  }

  @Test
  void dropsValuesThatCannotBeSent() {
    for (String invalid : List.of("", "a\n", "é", "x".repeat(513))) {
      node.headers.clear();
      source = () -> Map.of("traceparent", invalid, "tracestate", "a=1");
      client.get(KEY);
      source = () -> Map.of("traceparent", "valid", "tracestate", invalid);
      client.get(KEY);
      assertEquals(List.of("null null", "valid null"), headers(node));
    }
  }

  @Test
  void sendsNothingIfTheSupplierThrows() {
    source =
        () -> {
          throw new IllegalStateException("no tracer");
        };
    KindredException failure =
        assertThrows(KindredException.class, () -> client.put(KEY, Value.of("v")));
    assertEquals(WriteOutcome.NOT_APPLIED, failure.outcome());
    assertEquals(List.of(), headers(node));
  }
}
