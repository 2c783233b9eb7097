package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.Gson;
import com.google.protobuf.ByteString;
import io.grpc.Status;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.kindred.client.FailoverPolicy.NodeHealth;
import io.kindred.v1.Bucket;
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
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.logging.Logger;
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
  void unknownRegionsAreLoggedOnce() {
    List<String> logged = new CopyOnWriteArrayList<>();
    Logger logger = Logger.getLogger(KindredClient.class.getName());
    logger.setFilter(entry -> !logged.add(entry.getMessage()));
    try (KindredClient client = builder().region("EU").failover("ap", "us").build()) {
      client.get(KEY);
    } finally {
      logger.setFilter(null);
    }
    assertEquals(1, us.gets.size());
    assertEquals(2, logged.size(), logged::toString);
    assertTrue(logged.get(0).contains("unknown region \"EU\" (the regions are eu, us)"));
    assertTrue(logged.get(1).contains("unknown region \"ap\""));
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
      assertEquals("us", client.region().orElseThrow());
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

  /** A new component would break the record patterns in existing programs. */
  @Test
  void releasedRecordsKeepTheirComponents() {
    assertEquals(7, ReadReport.class.getRecordComponents().length);
    assertEquals(7, WriteReport.class.getRecordComponents().length);
    assertEquals(11, ErrorDetail.class.getRecordComponents().length);
  }

  @Test
  void aFirstUpdateSurvivesACutOnlyWithRegions() {
    cutOff(eu, "eu");
    cutOff(us, "");
    try (KindredClient regional = clientOf(eu);
        KindredClient plain = clientOf(us)) {
      regional.update(KEY, current -> Update.keep());
      KindredException error =
          assertThrows(KindredException.class, () -> plain.update(KEY, current -> Update.keep()));
      assertEquals(ErrorReason.NOT_ENOUGH_REPLICAS, error.reason());
    }
  }

  private static KindredClient clientOf(ScriptedNode node) {
    return KindredClient.builder()
        .endpoints(node.name())
        .timeout(Duration.ofMinutes(1))
        .channels(InProcessChannelBuilder::forName)
        .build();
  }

  /** Makes a node reject every read that doesn't use the bucket's level, which is local. */
  private static void cutOff(ScriptedNode node, String region) {
    io.kindred.v1.ErrorDetail.Builder tooFew =
        io.kindred.v1.ErrorDetail.newBuilder()
            .setReason(io.kindred.v1.ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS)
            .setRegion(region);
    io.kindred.v1.ReadReport.Builder report =
        io.kindred.v1.ReadReport.newBuilder()
            .setAchieved(ConsistencyLevel.CONSISTENCY_LEVEL_LOCAL_QUORUM)
            .setRegion(region);
    node.onGet =
        (request, observer) -> {
          if (request.getOptions().hasConsistency()) {
            observer.onError(ScriptedNode.failure(Status.Code.UNAVAILABLE, tooFew));
          } else {
            ScriptedNode.succeed(
                observer, ScriptedNode.absent("c").toBuilder().setReport(report).build());
          }
        };
  }

  @Test
  void bucketSettingsIncludeCopiesAndTheLeaderRegion() {
    BucketSettings settings =
        BucketSettings.DEFAULT.withCopies(Map.of("us", 2, "ap", 0, "eu", 3)).withLeaderRegion("us");
    assertEquals(Map.of("copies", "eu=3,us=2", "leader_region", "us"), settings.asMap());
    assertEquals("{}", settings.withCopies(Map.of("eu", 0)).asMap().get("copies"));
    Bucket.Builder bucket = Bucket.newBuilder().putCopies("eu", 3);
    assertEquals(
        List.of("copies is eu=3 instead of eu=3,us=2", "leader_region is unset instead of us"),
        settings.differences(bucket.build()));
    assertEquals(
        List.of(), settings.differences(bucket.putCopies("us", 2).setLeaderRegion("us").build()));
  }

  @Test
  void aRangeDeletionIsLocalOnlyOnRequest() {
    try (KindredClient client = clientOf(eu)) {
      TypedBucket<String> bucket = client.bucket("default", String.class);
      bucket.deletePrefix("a");
      bucket.deletePrefixLocally("a");
      bucket.deleteAll();
      bucket.deleteAllLocally();
      assertEquals(
          List.of(false, true, false, true),
          eu.rangeDeletions.stream().map(request -> request.getLocal()).toList());
    }
  }
}
