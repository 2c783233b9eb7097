package io.kindred.testing;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.gson.annotations.SerializedName;
import com.google.gson.reflect.TypeToken;
import io.kindred.client.BucketSettings;
import io.kindred.client.Condition;
import io.kindred.client.ConflictException;
import io.kindred.client.ConflictMode;
import io.kindred.client.Consistency;
import io.kindred.client.DecodeException;
import io.kindred.client.ErrorReason;
import io.kindred.client.GetResult;
import io.kindred.client.Handoff;
import io.kindred.client.Key;
import io.kindred.client.KeyRange;
import io.kindred.client.KindredAsyncClient;
import io.kindred.client.KindredClient;
import io.kindred.client.KindredClientBuilder;
import io.kindred.client.KindredException;
import io.kindred.client.Mutation;
import io.kindred.client.ReadOptions;
import io.kindred.client.TypedBucket;
import io.kindred.client.TypedEvent;
import io.kindred.client.TypedIteration;
import io.kindred.client.TypedResolver;
import io.kindred.client.Update;
import io.kindred.client.Value;
import io.kindred.client.ValueCodec;
import io.kindred.client.Version;
import io.kindred.client.WriteOptions;
import io.kindred.client.WriteResult;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.DayOfWeek;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Iterator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.stream.IntStream;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/**
 * Tests the test server, and the client features that need a real node. The tests share one node.
 */
@ExtendWith(KindredExtension.class)
@Timeout(120)
class RealNodeTest {

  private record Item(String name, List<Integer> sizes, Instant added) {}

  private static final Duration HOUR = Duration.ofHours(1);
  private static final BucketSettings LINEARIZABLE =
      BucketSettings.DEFAULT.withConflictPolicy(BucketSettings.Policy.LINEARIZABLE);

  private final KindredTestServer server;
  private final KindredClient client;
  private final TypedBucket<Integer> numbers;

  RealNodeTest(KindredTestServer server, KindredClient client) {
    this.server = server;
    this.client = client;
    this.numbers = client.bucket("default", Integer.class);
  }

  private KindredClientBuilder builder() {
    return KindredClient.builder().url(server.endpoint()).timeout(Duration.ofSeconds(60));
  }

  private List<Optional<Instant>> expireTimes(String bucket, String key) {
    return client.get(Key.of(bucket, key)).versions().stream().map(Version::expireTime).toList();
  }

  @Test
  void storesRecordsAndGenericTypesAsJson() {
    TypedBucket<Map<String, Item>> items =
        client.bucket("default", ValueCodec.json(new TypeToken<Map<String, Item>>() {}));
    Map<String, Item> value = Map.of("a", new Item("<é>", List.of(1), Instant.EPOCH));
    items.put("json", value);
    assertEquals(Optional.of(value), items.get("json"));
    assertEquals(
        Value.of("{\"a\":{\"name\":\"<é>\",\"sizes\":[1],\"added\":\"1970-01-01T00:00:00Z\"}}")
            .withContentType("application/json"),
        ((GetResult.Found) client.get(Key.of("default", "json"))).value());
    assertThrows(IllegalArgumentException.class, () -> client.bucket("default", List.class));
  }

  @Test
  void aKeyThatHoldsNullExists() {
    numbers.put("null/1", null);
    assertEquals(Optional.empty(), numbers.get("null/1"));
    assertTrue(numbers.has("null/1"));
    assertEquals(
        Collections.singletonMap("null/1", null).entrySet().stream().toList(),
        numbers.list("null/").stream().toList());
    assertEquals(1, numbers.update("null/1", current -> current.orElse(0) + 1));
  }

  @Test
  void anUnknownEnumConstantIsNotMistakenForNull() {
    client.put(Key.of("default", "day"), Value.of("\"SOMEDAY\""));
    assertThrows(DecodeException.class, () -> client.bucket("default", DayOfWeek.class).get("day"));
  }

  @ParameterizedTest
  @ValueSource(strings = {"", "1 2", "{}", "one"})
  void aValueThatCannotBeDecodedIsNotMistakenForAnAbsentKey(String data) {
    client.put(Key.of("default", "invalid"), Value.of(data));
    DecodeException error = assertThrows(DecodeException.class, () -> numbers.get("invalid"));
    assertTrue(error.getMessage().contains("\"invalid\""), error::getMessage);
  }

  @Test
  void resolvesSiblingsOldestFirstWithoutWriting() {
    server.createSiblings(numbers, "siblings", 3, 1, 2);
    assertEquals(Optional.of(2), numbers.withResolver(TypedResolver.lastWriter()).get("siblings"));
    assertEquals(
        3, assertThrows(ConflictException.class, () -> numbers.get("siblings")).versions().size());
    ReadOptions hiding =
        ReadOptions.builder().onConflict(ConflictMode.PICK_LATEST).omitData(true).build();
    try (KindredClient other =
        builder()
            .defaultRead(hiding)
            .resolver("default", versions -> Optional.of(Value.of("7")))
            .build()) {
      assertEquals(Optional.of(7), other.bucket("default", Integer.class).get("siblings"));
    }
  }

  @Test
  void anUpdateKeepsTheExpirationUnlessItSetsATtl() {
    assertTrue(client.ensureBucket("hourly", BucketSettings.DEFAULT.withDefaultTtl(HOUR)));
    TypedBucket<Integer> hourly = client.bucket("hourly", Integer.class);
    assertEquals(1, hourly.update("kept", current -> current.orElse(0) + 1));
    hourly.put("extended", 1);
    server.advanceClock(Duration.ofMinutes(40));
    assertEquals(2, hourly.update("kept", current -> current.orElse(0) + 1));
    hourly.update("extended", current -> current.orElse(0) + 1, HOUR);
    server.advanceClock(Duration.ofMinutes(40));
    assertEquals(
        List.of(Optional.empty(), Optional.of(2)), hourly.getMany(List.of("kept", "extended")));
  }

  @Test
  void anUpdateThatLosesARaceKeepsTheExpiration() {
    TypedBucket<Integer> merging = numbers.withResolver(Collections::max);
    merging.put("raced", 1, HOUR);
    List<Optional<Instant>> before = expireTimes("default", "raced");
    assertEquals(5, merging.update("raced", current -> merging.update("raced", inner -> 5) - 1));
    assertEquals(before, expireTimes("default", "raced"));
  }

  @Test
  void listsWatchesAndDeletesAPrefix() {
    try (TypedIteration<TypedEvent<Integer>> watch = numbers.watch("prefix/")) {
      Iterator<TypedEvent<Integer>> events = watch.iterator();
      assertEquals(new TypedEvent.Synced<Integer>(), events.next());
      numbers.put("prefix", 0);
      numbers.put("prefix/a", 1);
      assertEquals(new TypedEvent.Changed<>("prefix/a", 1, false), events.next());
      assertEquals(List.of(Map.entry("prefix/a", 1)), numbers.list("prefix/").stream().toList());
      assertThrows(IllegalArgumentException.class, () -> numbers.deletePrefix(""));
      // The node runs only one of these deletions at a time.
      CompletableFuture<Long> other =
          CompletableFuture.supplyAsync(() -> numbers.deletePrefix("none/"));
      assertEquals(1, numbers.deletePrefix("prefix/"));
      assertEquals(0, other.join());
      TypedEvent<Integer> next = events.next();
      // A watch can deliver a state twice.
      while (next instanceof TypedEvent.Changed) {
        next = events.next();
      }
      assertEquals(new TypedEvent.Deleted<Integer>("prefix/a", false), next);
    }
    assertEquals(Optional.of(0), numbers.get("prefix"));
  }

  @Test
  void aWatchContinuesAfterAnUnreadableValue() {
    try (TypedIteration<TypedEvent<Integer>> watch = numbers.watch("mixed/")) {
      Iterator<TypedEvent<Integer>> events = watch.iterator();
      assertEquals(new TypedEvent.Synced<Integer>(), events.next());
      client.put(Key.of("default", "mixed/a"), Value.of("text"));
      assertEquals("mixed/a", ((TypedEvent.Unreadable<Integer>) events.next()).key());
      numbers.put("mixed/b", 1);
      TypedEvent<Integer> next = events.next();
      while (next instanceof TypedEvent.Unreadable) {
        next = events.next();
      }
      assertEquals(new TypedEvent.Changed<>("mixed/b", 1, false), next);
    }
  }

  @Test
  void aLinearizableBucketAcceptsQuorumAsItsLevel() {
    BucketSettings settings = LINEARIZABLE.withDefaultRead(Consistency.QUORUM);
    assertTrue(client.ensureBucket("quorum", settings));
    assertFalse(client.ensureBucket("quorum", settings));
  }

  @Test
  void deletesAllKeysOfABucketOrGroup() {
    client.ensureBucket("cleared");
    TypedBucket<Integer> bucket = client.bucket("cleared", Integer.class);
    TypedBucket<Integer> group = client.bucket("cleared/group", Integer.class);
    bucket.put("a", 1);
    group.put("a", 1);
    assertEquals(1, group.deleteAll());
    assertEquals(1, bucket.deleteAll());
  }

  @Test
  void defaultLevelsSkipOnlyLinearizableBuckets() {
    client.ensureBucket("exact", LINEARIZABLE);
    Key exact = Key.of("exact", "a");
    Key plain = Key.of("default", "levels");
    WriteOptions write =
        WriteOptions.builder().consistency(Consistency.ONE).handoff(Handoff.SLOPPY).build();
    KindredClientBuilder weak =
        builder().defaultRead(ReadOptions.at(Consistency.ONE)).defaultWrite(write);
    try (KindredClient other = weak.build()) {
      List<WriteResult> written =
          other.writeAll(
              List.of(Mutation.put(exact, Value.of("1")), Mutation.put(plain, Value.of("1"))));
      assertEquals(Optional.of(Consistency.ONE), written.get(1).report().achieved());
      assertEquals(
          List.of(Consistency.LINEARIZABLE, Consistency.ONE),
          other.batchGet(List.of(exact, plain)).stream()
              .map(item -> item.orThrow().report().achieved().orElseThrow())
              .toList());
      assertEquals(1, other.scan(KeyRange.prefix("exact", "a")).count());
      assertThrows(KindredException.class, () -> other.get(exact, ReadOptions.at(Consistency.ONE)));
    }
    try (KindredClient other = weak.build()) {
      assertEquals(1, other.counter("exact", "count").add(1));
    }
    try (KindredClient other =
        builder().defaultRead(ReadOptions.at(Consistency.LINEARIZABLE)).build()) {
      assertThrows(KindredException.class, () -> other.get(plain));
    }
  }

  @Test
  void writeAllThrowsIfOneWriteFails() {
    List<Mutation> mutations =
        List.of(Mutation.delete(Key.of("default", "a")), Mutation.delete(Key.of("missing", "a")));
    assertEquals(
        ErrorReason.BUCKET_UNKNOWN,
        assertThrows(KindredException.class, () -> client.writeAll(mutations)).reason());
  }

  @Test
  void ensureBucketComparesTheNamedSettings() {
    BucketSettings settings =
        BucketSettings.DEFAULT
            .withConflictPolicy(BucketSettings.Policy.LAST_WRITE_WINS)
            .withReplication(1)
            .withDefaultRead(Consistency.LOCAL_ONE)
            .withDefaultWrite(Consistency.ALL);
    assertTrue(client.ensureBucket("latest", settings));
    assertFalse(client.ensureBucket("latest", settings));
    KindredException error =
        assertThrows(KindredException.class, () -> client.ensureBucket("latest", LINEARIZABLE));
    assertTrue(
        error.getMessage().contains("conflict_policy is last-write-wins"), error::getMessage);
    assertThrows(
        IllegalArgumentException.class,
        () -> server.createSiblings("latest", "a", Value.of("1"), Value.of("2")));
  }

  @Test
  void batchesConcurrentCalls() {
    AtomicBoolean batched = new AtomicBoolean();
    // On a slow machine, the node may reject a call as overloaded several times.
    try (KindredAsyncClient async = builder().attempts(100).buildAsync()) {
      for (int round = 0; !batched.get(); round++) {
        assertFalse(Thread.interrupted(), "no call was batched");
        String prefix = "batched/" + round + "/";
        IntStream.range(0, 64)
            .mapToObj(i -> useKey(async, prefix + i, batched))
            .toList()
            .forEach(CompletableFuture::join);
      }
    }
  }

  private static CompletableFuture<?> useKey(
      KindredAsyncClient async, String name, AtomicBoolean batched) {
    Key key = Key.of("default", name);
    return async
        .put(key, Value.of(name))
        .thenCompose(written -> async.get(key))
        .thenCompose(
            read -> {
              assertEquals(name, ((GetResult.Found) read).value().text());
              // The public API doesn't show how a call was sent, but the callback's stack does.
              if (StackWalker.getInstance()
                  .walk(
                      frames ->
                          frames.anyMatch(
                              frame -> frame.getClassName().endsWith(".StreamedCall")))) {
                batched.set(true);
              }
              return async.delete(key, read.context());
            })
        .thenCompose(deleted -> async.get(key))
        .thenAccept(read -> assertTrue(read instanceof GetResult.Absent));
  }

  @Test
  void theServerRejectsAClockThatRunsBackward() {
    assertThrows(IllegalArgumentException.class, () -> server.advanceClock(HOUR.negated()));
  }

  @Test
  void aServerThatCannotStartSaysWhy(@TempDir Path directory) throws IOException {
    Path executable = directory.resolve("kindred");
    IllegalStateException missing =
        assertThrows(
            IllegalStateException.class, () -> KindredTestServer.start(executable.toString()));
    assertTrue(missing.getMessage().contains("KINDRED_BIN"), missing::getMessage);
    assertTrue(
        Files.writeString(executable, "#!/bin/sh\necho out of memory >&2\n")
            .toFile()
            .setExecutable(true));
    IllegalStateException failed =
        assertThrows(
            IllegalStateException.class, () -> KindredTestServer.start(executable.toString()));
    assertTrue(failed.getMessage().contains("out of memory"), failed::getMessage);
  }

  record Renamed(@SerializedName(value = "name", alternate = "login") String name) {}

  @Test
  void anUpdateKeepsUnknownFieldsButNotAlternateNames() {
    Key key = Key.of("default", "renamed");
    client.put(key, Value.of("{\"login\":\"ann\",\"age\":7}"));
    TypedBucket<Renamed> users = client.bucket("default", Renamed.class);
    users.update("renamed", old -> new Renamed("ben"));
    assertEquals(
        "{\"name\":\"ben\",\"age\":7}", ((GetResult.Found) client.get(key)).value().text());
    Renamed truncated = new Renamed("😀".substring(1));
    Exception error = assertThrows(IllegalArgumentException.class, () -> users.put("k", truncated));
    assertTrue(error.getMessage().contains("$.name"), error::getMessage);
  }

  @Test
  void blockingCallsRunTheirCallbacksOnTheCallersThread() {
    List<Thread> threads = new ArrayList<>();
    Key key = Key.of("default", "threads");
    server.createSiblings(numbers, "threads", 1, 2);
    numbers
        .withResolver(all -> noteThread(threads, 3))
        .update("threads", old -> noteThread(threads, 4));
    client.session().update(key, old -> noteThread(threads, Update.keep()));
    client.batchGet(List.of(key), ReadOptions.DEFAULT, item -> noteThread(threads, item));
    assertEquals(Collections.nCopies(4, Thread.currentThread()), threads);
  }

  private static <T> T noteThread(List<Thread> threads, T result) {
    threads.add(Thread.currentThread());
    return result;
  }

  @Test
  void errorsDescribeTheCall() {
    Key key = Key.of("default", "unmerged");
    Exception error = assertThrows(KindredException.class, client.lock(key)::acquire);
    assertTrue(error.getMessage().startsWith("a lock requires"), error::getMessage);
    error =
        assertThrows(KindredException.class, () -> client.when(Condition.revision(-1)).delete(key));
    assertTrue(error.getMessage().contains("revision"), error::getMessage);
  }

  @Test
  void anUpdateWithoutAResolverSucceedsIfItCreatesSiblings() {
    Key key = Key.of("default", "raced update");
    assertEquals(
        2,
        numbers.update("raced update", old -> client.put(key, Value.of("1")).versionsHeld() + 1));
    assertThrows(ConflictException.class, () -> numbers.get("raced update"));
  }

  @Test
  void aLargeNumberIsADoubleUnlessThatWouldRoundIt() {
    client.put(
        Key.of("default", "large"), Value.of("[100000000000000000000,100000000000000000001]"));
    Object read = client.bucket("default", Object.class).get("large").orElseThrow();
    assertEquals("[1.0E20, 100000000000000000001]", read.toString());
  }
}
