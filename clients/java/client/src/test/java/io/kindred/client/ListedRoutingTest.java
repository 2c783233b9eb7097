package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;

import io.grpc.ConnectivityState;
import io.grpc.Status;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.kindred.v1.GetPlacementResponse;
import io.kindred.v1.PlacementNode;
import java.time.Duration;
import java.util.List;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Stream;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;

/** Nodes 0 to 2 are listed, and node 3 is not. Every key has the replicas 3, 0 and 1. */
@Timeout(120)
class ListedRoutingTest {

  private static final AtomicInteger NAMES = new AtomicInteger();
  private static final Key KEY = Key.of("default", "k");

  private final List<ScriptedNode> nodes =
      Stream.generate(() -> new ScriptedNode("listed-" + NAMES.incrementAndGet()))
          .limit(4)
          .toList();

  @AfterEach
  void close() {
    nodes.forEach(ScriptedNode::close);
  }

  private KindredClientBuilder builder() {
    return KindredClient.builder()
        .endpoints(nodes.stream().limit(3).map(ScriptedNode::name).toList())
        .timeout(Duration.ofMinutes(5))
        .channels(InProcessChannelBuilder::forName);
  }

  private void advertise(String indexes) {
    GetPlacementResponse.Builder table =
        GetPlacementResponse.newBuilder()
            .setHash("xxh64")
            .setReplication(3)
            .addAllHomes(List.of(3, 0, 1));
    indexes
        .chars()
        .mapToObj(digit -> nodes.get(digit - '0').name())
        .forEach(address -> table.addNodes(PlacementNode.newBuilder().setAddress(address)));
    nodes.forEach(node -> node.placement = table.build());
  }

  private String putsPerNode(KindredClient client, int puts) {
    for (Endpoint seed : client.async().engine().pool().seeds()) {
      while (seed.connect() != ConnectivityState.READY) {
        assertFalse(Thread.interrupted(), "timed out");
        Thread.yield();
      }
    }
    nodes.forEach(node -> node.puts.clear());
    for (int i = 0; i < puts; i++) {
      client.put(KEY, Value.of("v"));
    }
    return String.join(" ", nodes.stream().map(node -> "" + node.puts.size()).toList());
  }

  private int lookups() {
    return nodes.stream().mapToInt(node -> node.placementRequests.get()).sum();
  }

  @Test
  void retryPrefersSlowEndpointToFailedOne() {
    List<String> names = nodes.stream().limit(2).map(ScriptedNode::name).toList();
    KindredClientBuilder builder = KindredClient.builder().endpoints(names);
    try (KindredClient client = builder.channels(InProcessChannelBuilder::forName).build()) {
      putsPerNode(client, 0);
      EndpointPool pool = client.async().engine().pool();
      Endpoint draining = pool.seeds().get(0);
      Endpoint restarted = pool.seeds().get(1);
      for (int tick = 0; tick < 2; tick++) {
        draining.health().probeEnded(1_000_000, true);
        restarted.health().probeEnded(290_000_000, true);
        EndpointHealth.judge(System.nanoTime(), List.of(draining.health(), restarted.health()));
      }
      assertEquals(draining, pool.next(null));
      assertEquals(draining, pool.next(null));
      assertEquals(restarted, pool.next(draining));
    }
  }

  @ParameterizedTest
  @CsvSource({"0123, 6 6 0 0", "0133, 4 4 4 0", "01232, 4 4 4 0"})
  void prefersListedReplicasIfEveryEndpointIsOneNode(String advertised, String expected) {
    advertise(advertised);
    try (KindredClient client = builder().build()) {
      putsPerNode(client, DirectRouting.REQUESTS_PER_LOOKUP - 1);
      assertEquals(0, lookups());
      putsPerNode(client, 1);
      while (lookups() == 0) {
        assertFalse(Thread.interrupted(), "timed out");
        Thread.yield();
      }
      // This waits for the lookup that is in flight.
      client.locate(KEY);
      assertEquals(expected, putsPerNode(client, 12));
      assertEquals(3, client.async().engine().pool().all().size());
    }
  }

  @ParameterizedTest
  @CsvSource({"0123, 256 256 0 0, 512", "0133, 128 128 128 0, 384"})
  void aBusyClientRotatesInRuns(String advertised, String expected, int puts) {
    advertise(advertised);
    for (ScriptedNode node : nodes) {
      // Gets stay in flight. Puts stay unary, because the node rejects pipelines.
      node.onGet = (request, observer) -> {};
      node.onPipeline =
          results -> {
            throw Status.UNIMPLEMENTED.asRuntimeException();
          };
    }
    try (KindredClient client = builder().build()) {
      client.locate(KEY);
      // The gets cause probes. If no node responds to them, a slow probe can't get one ejected.
      nodes.forEach(node -> node.ignoresProbes = true);
      for (int i = 1; i < Batcher.CALLS_MIN; i++) {
        client.async().get(KEY);
      }
      String run = putsPerNode(client, EndpointPool.RUN_CALLS);
      assertEquals(List.of("0", "0", "0", "128"), Stream.of(run.split(" ")).sorted().toList());
      assertEquals(expected, putsPerNode(client, puts));
    }
  }

  @Test
  void smallClientsUseFewMembers() {
    assertEquals(List.of(1, 4, 7, 10), DirectRouting.candidates(List.of(0, 3, 8), 12, 7, 3, 1));
    assertEquals(List.of(4), DirectRouting.candidates(List.of(0, 4, 8), 12, 7, 3, 1));
    assertEquals(List.of(1, 2, 3, 4, 5, 0), DirectRouting.candidates(List.of(0, 2), 6, 15, 3, 1));
    assertEquals(List.of(0, 2), DirectRouting.candidates(List.of(0, 2), 6, 16, 3, 1));
    assertEquals(16, DirectRouting.candidates(List.of(), 256, 100, 3, 1).size());
  }

  @Test
  void canBeTurnedOff() {
    advertise("0123");
    try (KindredClient client = builder().directRouting(false).build()) {
      client.locate(KEY);
      assertEquals("4 4 4 0", putsPerNode(client, 12));
    }
  }
}
