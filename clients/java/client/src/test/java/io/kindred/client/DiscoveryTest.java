package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.InsecureChannelCredentials;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.kindred.v1.GetPlacementResponse;
import io.kindred.v1.PlacementNode;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.nio.channels.SocketChannel;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.logging.Logger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.BeforeEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

@Timeout(120)
class DiscoveryTest {

  private static final AtomicInteger NAMES = new AtomicInteger();
  private static final Key KEY = Key.of("default", "k");
  private static final Logger LOGGER = Logger.getLogger(KindredClient.class.getName());

  private final List<String> warnings = new CopyOnWriteArrayList<>();
  private final ScriptedNode node = new ScriptedNode("discovery-" + NAMES.incrementAndGet());
  private final KindredClient client =
      KindredClient.builder()
          .endpoints(node.name())
          .timeout(Duration.ofMinutes(1))
          .channels(
              address ->
                  address.startsWith("127.0.0.1:")
                      ? Connector.overNetwork(address, InsecureChannelCredentials.create())
                      : InProcessChannelBuilder.forName(address))
          .build();

  @BeforeEach
  void captureWarnings() {
    LOGGER.setFilter(record -> !warnings.add(record.getMessage()));
  }

  @AfterEach
  void close() {
    client.close();
    node.close();
    LOGGER.setFilter(null);
  }

  private static GetPlacementResponse.Builder table(PlacementNode.Builder member) {
    return GetPlacementResponse.newBuilder()
        .setHash("xxh64")
        .setReplication(1)
        .addHomes(0)
        .addNodes(member);
  }

  private Optional<String> problemLater() {
    DirectRouting routing = client.async().engine().routing();
    return routing.discoveryProblem(System.nanoTime() + Discovery.UNREACHABLE_NANOS);
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void reportsTheReasonOfTheServerAndWarnsOnlyIfAsked(boolean warns) {
    node.placement =
        table(PlacementNode.newBuilder().setAddress("member"))
            .setDiscoveryOffReason("stale")
            .setDiscoveryWarning(warns)
            .build();
    assertEquals(Optional.empty(), client.discoveryProblem());
    client.locate(KEY);
    client.locate(Key.of("other", "k"));
    assertEquals(Optional.of("stale"), client.discoveryProblem());
    String warning = "discovery is off, so this client uses only its endpoints: stale";
    assertEquals(warns ? List.of(warning) : List.of(), warnings);
  }

  @Test
  void reportsNothingIfAMemberHasEverBeenReached() {
    try (ScriptedNode member = new ScriptedNode(node.name() + "-member")) {
      EndpointPool pool = client.async().engine().pool();
      pool.at("unreachable");
      Endpoint endpoint = pool.at(member.name());
      while (!endpoint.wasReached()) {
        assertFalse(Thread.interrupted(), "timed out");
        Thread.yield();
      }
    }
    assertEquals(Optional.empty(), problemLater());
  }

  @Test
  void warnsAboutABlockedPortAndEndsItsPendingConnection() throws IOException {
    List<SocketChannel> backlog = new ArrayList<>();
    try (ServerSocket blocked = new ServerSocket(0, 1, InetAddress.getByName("127.0.0.1"))) {
      // Once the backlog is full, the kernel drops connection attempts, as a firewall does.
      for (int i = 0; i < 4; i++) {
        backlog.add(SocketChannel.open());
        backlog.get(i).configureBlocking(false);
        backlog.get(i).connect(blocked.getLocalSocketAddress());
      }
      String address = "127.0.0.1:" + blocked.getLocalPort();
      node.placement = table(PlacementNode.newBuilder().setAddress(address).setIdentity(7)).build();
      client.locate(KEY);
      client.get(KEY);
      assertTrue(problemLater().orElseThrow().contains("is reachable, such as " + address));
      problemLater();
      assertEquals(1, warnings.size());

      EndpointPool pool = client.async().engine().pool();
      client.close();
      assertTrue(pool.at(address).channel().isShutdown());
      assertTrue(pool.at("discovered-while-closing").channel().isShutdown());
    } finally {
      for (SocketChannel socket : backlog) {
        socket.close();
      }
    }
  }
}
