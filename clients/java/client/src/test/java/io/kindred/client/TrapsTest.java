package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.kindred.v1.WatchResponse;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.io.ObjectInputStream;
import java.io.ObjectOutputStream;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.IntStream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

/** Tests ordinary uses that a simple client gets wrong, against scripted nodes. */
@Timeout(60)
class TrapsTest {

  private static final AtomicInteger NAMES = new AtomicInteger();
  private static final Key KEY = Key.of("default", "cart");

  private final List<ScriptedNode> nodes =
      IntStream.range(0, 3)
          .mapToObj(i -> new ScriptedNode("traps-" + NAMES.incrementAndGet() + ":1"))
          .toList();
  private final AtomicInteger channels = new AtomicInteger();
  private final KindredClient client = connect(nodes.stream().map(ScriptedNode::name).toList());

  private KindredClient connect(List<String> endpoints) {
    return KindredClient.builder()
        .endpoints(endpoints)
        .timeout(Duration.ofSeconds(30))
        .channels(
            name -> {
              channels.incrementAndGet();
              return InProcessChannelBuilder.forName(name);
            })
        .build();
  }

  @AfterEach
  void close() {
    client.close();
    nodes.forEach(ScriptedNode::close);
  }

  private static void acceptWatches(ScriptedNode node) {
    node.onWatch =
        (request, observer) -> observer.onNext(WatchResponse.newBuilder().setSynced(true).build());
  }

  private static Watch started(Watch watch) {
    assertInstanceOf(WatchEvent.Synced.class, watch.iterator().next());
    return watch;
  }

  @Test
  void streamsFillConnectionsOfTheirOwnAndGiveTheRoomBack() {
    acceptWatches(nodes.get(0));
    try (KindredClient single = connect(List.of(nodes.get(0).name()))) {
      channels.set(0);
      List<Watch> open = IntStream.range(0, 90).mapToObj(i -> started(single.watch(KEY))).toList();
      assertEquals(1, channels.get());
      open.get(0).close();
      started(single.watch(KEY));
      assertEquals(1, channels.get());
      started(single.watch(KEY));
      assertEquals(2, channels.get());
    }
  }

  @Test
  void watchesSpreadEvenlyWhateverElseTheClientDoes() {
    nodes.forEach(TrapsTest::acceptWatches);
    while (nodes.stream().anyMatch(node -> node.gets.isEmpty())) {
      client.get(KEY);
    }
    for (int i = 0; i < 9; i++) {
      started(client.watch(KEY));
      client.get(KEY);
      client.get(KEY);
    }
    assertEquals(List.of(3, 3, 3), nodes.stream().map(node -> node.watches.size()).toList());
  }

  @Test
  void clientsWithOneWatchEachUseAllNodes() {
    nodes.forEach(TrapsTest::acceptWatches);
    for (int i = 0; i < 60; i++) {
      try (KindredClient other = connect(nodes.stream().map(ScriptedNode::name).toList())) {
        started(other.watch(KEY));
      }
    }
    assertEquals(0, nodes.stream().filter(node -> node.watches.isEmpty()).count());
  }

  @Test
  void aWatchMovesOnFromFullNodesAlthoughItsClientHasNoWatchesThere() {
    RuntimeException full =
        ScriptedNode.failure(
            Status.Code.RESOURCE_EXHAUSTED,
            ScriptedNode.detail(
                io.kindred.v1.ErrorReason.ERROR_REASON_NODE_OVERLOADED,
                io.kindred.v1.WriteOutcome.WRITE_OUTCOME_UNSPECIFIED,
                true));
    nodes.forEach(node -> node.onWatch = (request, observer) -> observer.onError(full));
    acceptWatches(nodes.get(2));
    IntStream.range(0, 3).forEach(i -> started(client.watch(KEY)));
    assertEquals(3, nodes.get(2).watches.size());
  }

  @Test
  void oneEndpointEntryCanListSeveralAddresses() {
    try (KindredClient listed = connect(List.of("nobody:1," + nodes.get(0).name()))) {
      assertInstanceOf(GetResult.Absent.class, listed.get(KEY));
    }
  }

  @Test
  void aContextParsesFromTheTextOfOtherClients() {
    CausalContext context = CausalContext.copyOf(new byte[] {-5, -1});
    assertEquals(context, CausalContext.parse("-_8"));
    assertEquals(context, CausalContext.parse(context.toString()));
    assertEquals("-_8", context.toText());
    assertThrows(IllegalArgumentException.class, () -> CausalContext.parse(""));
  }

  @Test
  void aProxyThatLimitsTheBodyIsExplained() {
    Status status =
        Status.UNKNOWN.withDescription("HTTP status code 413\ninvalid content-type: text/html");
    String message = AttemptFailure.ofCall(status, new Metadata(), true, "proxy:1").message();
    assertTrue(message.contains("client_max_body_size"), message);
  }

  @Test
  void anHttpPortIsExplained() throws IOException {
    try (ServerSocket http = new ServerSocket(0, 10, InetAddress.getByName("127.0.0.1"))) {
      Thread server = new Thread(() -> serveHttp(http));
      server.setDaemon(true);
      server.start();
      try (KindredClient wrong =
          KindredClient.builder()
              .endpoints("127.0.0.1:" + http.getLocalPort())
              .timeout(Duration.ofSeconds(30))
              .build()) {
        KindredException error = assertThrows(KindredException.class, () -> wrong.get(KEY));
        assertTrue(error.getMessage().contains("HTTP port"), error::getMessage);
      }
    }
  }

  private static void serveHttp(ServerSocket server) {
    while (!server.isClosed()) {
      try (Socket socket = server.accept()) {
        socket
            .getOutputStream()
            .write("HTTP/1.1 400 Bad Request\r\n\r\n".getBytes(StandardCharsets.US_ASCII));
        socket.getInputStream().transferTo(OutputStream.nullOutputStream());
      } catch (IOException closed) {
        // The client has dropped the connection, or the test has closed the server.
      }
    }
  }

  @Test
  void anExceptionSurvivesSerialization() throws Exception {
    RuntimeException rejection =
        ScriptedNode.failure(
            Status.Code.FAILED_PRECONDITION,
            ScriptedNode.detail(
                    io.kindred.v1.ErrorReason.ERROR_REASON_KEY_EXISTS,
                    io.kindred.v1.WriteOutcome.WRITE_OUTCOME_NOT_APPLIED,
                    true)
                .setContext(ScriptedNode.bytes("c")));
    nodes.forEach(node -> node.onPut = (request, observer) -> observer.onError(rejection));
    KindredException error =
        assertThrows(KindredException.class, () -> client.put(KEY, Value.of("milk")));
    KindredException copy = copyOf(error);
    assertEquals(ErrorReason.KEY_EXISTS, copy.reason());
    assertEquals(error.detail(), copy.detail());
    assertEquals(error.requestId(), copy.requestId());
    assertEquals(error.getCause().toString(), copy.getCause().getMessage());
  }

  @Test
  void aConflictSurvivesSerialization() throws Exception {
    nodes.forEach(
        node ->
            node.onGet =
                (request, observer) ->
                    ScriptedNode.succeed(observer, ScriptedNode.conflict("c", "milk", "eggs")));
    ConflictException error =
        assertThrows(ConflictException.class, () -> client.update(KEY, current -> Update.keep()));
    ConflictException copy = (ConflictException) copyOf(error);
    assertEquals(error.versions(), copy.versions());
    assertEquals(error.context(), copy.context());
  }

  private static KindredException copyOf(KindredException error) throws Exception {
    ByteArrayOutputStream bytes = new ByteArrayOutputStream();
    try (ObjectOutputStream out = new ObjectOutputStream(bytes)) {
      out.writeObject(error);
    }
    KindredException copy =
        (KindredException)
            new ObjectInputStream(new ByteArrayInputStream(bytes.toByteArray())).readObject();
    assertEquals(error.toString(), copy.toString());
    assertEquals(error.code(), copy.code());
    assertEquals(error.outcome(), copy.outcome());
    assertEquals(error.getStackTrace().length, copy.getStackTrace().length);
    return copy;
  }
}
