package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.Gson;
import com.google.protobuf.ByteString;
import io.grpc.Status;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.kindred.client.FailoverPolicy.NodeHealth;
import io.kindred.v1.ConsistencyLevel;
import io.kindred.v1.RegionStatus;
import io.kindred.v1.WatchResponse;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.UUID;
import java.util.concurrent.CompletableFuture;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;

class RegionsTest {

  private static final Key KEY = Key.of("default", "k");

  record Node(String region, boolean ready, Long lagMs) {
    NodeHealth health() {
      return new NodeHealth(region, ready, Objects.requireNonNullElse(lagMs, Long.MAX_VALUE));
    }
  }

  record Step(long atMs, List<Node> nodes, String region, boolean isSwitching) {}

  record Case(String name, List<String> regions, List<Step> steps) {}

  private final ScriptedNode us = nodeIn("us");
  private final ScriptedNode eu = nodeIn("eu");

  private static ScriptedNode nodeIn(String region) {
    ScriptedNode node = new ScriptedNode(region + "-" + UUID.randomUUID());
    node.region = RegionStatus.newBuilder().setRegion(region).setReady(true).build();
    node.onUpdate = (request, observer) -> observer.onError(Status.UNAVAILABLE.asException());
    node.onWatch =
        (request, observer) ->
            observer.onNext(
                WatchResponse.newBuilder()
                    .setSynced(true)
                    .setResumeToken(ByteString.copyFromUtf8(region))
                    .build());
    return node;
  }

  @AfterEach
  void close() {
    us.close();
    eu.close();
  }

  private KindredClientBuilder builder() {
    return KindredClient.builder()
        .endpoints(us.name(), eu.name())
        .timeout(Duration.ofMinutes(1))
        .channels(InProcessChannelBuilder::forName);
  }

  @Test
  void thePolicyPassesTheSharedCases() throws Exception {
    String text = Files.readString(Path.of("../../conformance/failover-policy.json"));
    for (Case one : new Gson().fromJson(text, Case[].class)) {
      FailoverPolicy policy = new FailoverPolicy(one.regions());
      for (Step step : one.steps()) {
        policy.observe(step.atMs(), step.nodes().stream().map(Node::health).toList());
        assertEquals(
            step,
            new Step(step.atMs(), step.nodes(), policy.region(), policy.isSwitching()),
            one.name());
      }
    }
  }

  @Test
  void aClientStaysInItsRegion() {
    assertEquals(
        Map.of("region", "eu", "failover", "us,ap"),
        ClusterUrl.parse("kindred://a?region=eu&failover=us,ap").query());
    try (KindredClient client = builder().fromEnv(Map.of("KINDRED_REGION", "eu")).build();
        KindredClient lost = builder().region("ap").build()) {
      client.update(KEY, current -> Update.keep());
      assertEquals(
          List.of(
              ConsistencyLevel.CONSISTENCY_LEVEL_UNSPECIFIED,
              ConsistencyLevel.CONSISTENCY_LEVEL_QUORUM),
          eu.gets.stream().map(get -> get.getOptions().getConsistency()).toList());
      KindredException error =
          assertThrows(KindredException.class, () -> lost.put(KEY, Value.of("v")));
      assertTrue(error.getMessage().contains("no endpoint is in region \"ap\""), error::toString);
      assertEquals(WriteOutcome.NOT_APPLIED, error.outcome());
      assertEquals(0, us.gets.size() + us.puts.size());
    }
  }

  @Test
  void aFailoverMovesAWatch() throws Exception {
    CompletableFuture<String> change = new CompletableFuture<>();
    try (KindredClient client =
            builder()
                .region("eu")
                .failover("ap", "us")
                .onRegionChange((from, to) -> change.complete(from + " " + to))
                .build();
        Watch watch = client.watch(KeyRange.all("default")).at(Consistency.LOCAL_QUORUM)) {
      Iterator<WatchEvent> events = watch.iterator();
      events.next();
      eu.region = RegionStatus.newBuilder().setRegion("eu").build();
      events.next();
      assertEquals("eu us", change.get());
      assertEquals("eu", us.watches.get(0).getResumeToken().toStringUtf8());
      assertEquals(
          ConsistencyLevel.CONSISTENCY_LEVEL_LOCAL_QUORUM, us.watches.get(0).getConsistency());
    }
  }

  @Test
  void anUncertainUpdateStaysInItsRegion() {
    try (KindredClient client = builder().build()) {
      KindredException error =
          assertThrows(KindredException.class, () -> client.counter("default", "k").add(1));
      assertEquals(WriteOutcome.UNKNOWN, error.outcome());
      assertEquals(4, Math.abs(us.updates.size() - eu.updates.size()));
    }
  }
}
