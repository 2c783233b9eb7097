package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import com.google.protobuf.Timestamp;
import io.grpc.Context;
import io.grpc.Status;
import io.grpc.StatusRuntimeException;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.grpc.stub.ServerCallStreamObserver;
import io.kindred.v1.KeyChange;
import io.kindred.v1.MergedValue;
import io.kindred.v1.ScanRequest;
import io.kindred.v1.ScanResponse;
import io.kindred.v1.ScanRow;
import io.kindred.v1.WatchResponse;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Iterator;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.atomic.AtomicInteger;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(60)
class ScanAndWatchTest {

  private static final AtomicInteger NAMES = new AtomicInteger();
  private static final KeyRange ALL = KeyRange.all("b");
  private static final StatusRuntimeException DRAINING =
      failure(Status.Code.UNAVAILABLE, io.kindred.v1.ErrorReason.ERROR_REASON_NODE_DRAINING);

  private final ScriptedNode node = new ScriptedNode("streams-" + NAMES.incrementAndGet());
  private final KindredClient client = client(Duration.ofSeconds(30));

  @AfterEach
  void close() {
    client.close();
    node.close();
  }

  private KindredClient client(Duration timeout) {
    return KindredClient.builder()
        .endpoints(node.name())
        .channels(InProcessChannelBuilder::forName)
        .defaultRead(
            ReadOptions.builder().consistency(Consistency.ONE).fallback(Consistency.ANY).build())
        .timeout(timeout)
        .attempts(1)
        .build();
  }

  private static StatusRuntimeException failure(
      Status.Code code, io.kindred.v1.ErrorReason reason) {
    return ScriptedNode.failure(
        code,
        ScriptedNode.detail(reason, io.kindred.v1.WriteOutcome.WRITE_OUTCOME_NOT_APPLIED, true));
  }

  /** Builds a response with one key per letter. */
  private static ScanResponse page(String keys, String token, boolean done) {
    ScanResponse.Builder page = ScanResponse.newBuilder().setDone(done);
    keys.chars().forEach(letter -> page.addRows(ScanRow.newBuilder().setKey(key(letter))));
    page.getProgressBuilder().setRows(7);
    return page.setResumeToken(ScriptedNode.bytes(token)).build();
  }

  private static io.kindred.v1.Key key(int letter) {
    return io.kindred.v1.Key.newBuilder()
        .setBucket("b")
        .setKey(ScriptedNode.bytes(Character.toString(letter)))
        .build();
  }

  private static String texts(Iterable<Key> keys) {
    StringBuilder all = new StringBuilder();
    keys.forEach(key -> all.append(key.key().toUtf8()));
    return all.toString();
  }

  private static String token(String text) {
    return ResumeToken.text(ScriptedNode.bytes(text));
  }

  @Test
  void aStreamReopensWhenItsTokenExpires() {
    node.onScan =
        (request, observer) -> {
          if (node.scans.size() < 3) {
            observer.onNext(page("a", "next", false));
          }
          observer.onError(
              failure(
                  Status.Code.UNAUTHENTICATED, io.kindred.v1.ErrorReason.ERROR_REASON_UNSPECIFIED));
        };
    KindredException error = assertThrows(KindredException.class, () -> texts(client.scan(ALL)));
    assertEquals(Status.Code.UNAUTHENTICATED, error.code());
    assertEquals(3, node.scans.size());
  }

  @Test
  void aScanResumesAfterTheLastMessage() {
    node.onScan =
        (request, observer) -> {
          if (node.scans.size() == 1) {
            observer.onNext(page("ab", "behind b", false));
            observer.onError(DRAINING);
          } else {
            observer.onNext(page("", "further", false));
            observer.onNext(page("c", "behind c", true));
            observer.onCompleted();
          }
        };
    Scan<Key> scan = client.scan(KeyRange.prefix("b", "x")).withLimit(10);
    assertEquals("abc", texts(scan));
    assertTrue(scan.isDone());
    assertEquals(token("behind c"), scan.resumeToken());
    assertEquals(7, scan.progress().keys());
    assertEquals(List.of(10L, 8L), node.scans.stream().map(ScanRequest::getLimit).toList());
    assertEquals("behind b", node.scans.get(1).getResumeToken().toStringUtf8());
    assertEquals(0, node.scans.get(0).getOptions().getFallbackCount());
    assertEquals("", texts(scan));
  }

  @Test
  void aLoopCanResumeAfterAnError() {
    node.onScan =
        (request, observer) -> {
          if (node.scans.size() == 1) {
            observer.onNext(page("ab", "behind b", false));
            observer.onError(
                failure(
                    Status.Code.NOT_FOUND, io.kindred.v1.ErrorReason.ERROR_REASON_BUCKET_UNKNOWN));
          } else {
            ScriptedNode.succeed(observer, page("c", "behind c", true));
          }
        };
    Iterator<Key> keys = client.scan(ALL).withLimit(10).iterator();
    keys.next();
    keys.next();
    assertThrows(KindredException.class, keys::hasNext);
    assertTrue(keys.hasNext());
    assertEquals(List.of(10L, 8L), node.scans.stream().map(ScanRequest::getLimit).toList());
  }

  @Test
  void exitingAScanCancelsItsCallAndSkipsNoKeys() throws InterruptedException {
    CountDownLatch ended = new CountDownLatch(1);
    node.onScan =
        (request, observer) -> {
          ((ServerCallStreamObserver<ScanResponse>) observer).setOnCancelHandler(ended::countDown);
          observer.onNext(page("ab", "behind b", false));
          observer.onNext(page("cd", "behind d", false));
        };
    try (Scan<Key> scan = client.scan(ALL)) {
      for (Key key : scan) {
        if (key.key().toUtf8().equals("d")) {
          break;
        }
      }
      assertFalse(scan.isDone());
      assertEquals(token("behind b"), scan.resumeToken());
    }
    ended.await();
  }

  @Test
  void canceledStreamsLeaveNothingBehind() throws InterruptedException {
    CountDownLatch ended = new CountDownLatch(2);
    node.onScan =
        (request, observer) -> {
          ((ServerCallStreamObserver<ScanResponse>) observer).setOnCancelHandler(ended::countDown);
          observer.onNext(page("a", "behind a", false));
        };
    node.onWatch =
        (request, observer) -> {
          ((ServerCallStreamObserver<WatchResponse>) observer).setOnCancelHandler(ended::countDown);
          observer.onNext(WatchResponse.newBuilder().setSynced(true).build());
        };
    Set<Thread> before = Thread.getAllStackTraces().keySet();
    try (KindredClient monitored =
        KindredClient.builder()
            .endpoints("a:1", "b:1")
            .channels(address -> InProcessChannelBuilder.forName(node.name()))
            .build()) {
      Context.CancellableContext request = Context.current().withCancellation();
      request.run(
          () -> {
            monitored.scan(ALL).iterator().next();
            monitored.watch(ALL).iterator().next();
          });
      EndpointPool pool = monitored.async().engine().pool();
      assertFalse(pool.monitor().isIdle());
      request.cancel(null);
      ended.await();
      while (!pool.monitor().isIdle() || runsClientCode(before)) {
        Thread.sleep(20);
      }
      pool.all().forEach(endpoint -> assertEquals(0, endpoint.streams().streams()));
    }
  }

  private static boolean runsClientCode(Set<Thread> ignored) {
    return Thread.getAllStackTraces().entrySet().stream()
        .filter(thread -> !ignored.contains(thread.getKey()))
        .anyMatch(thread -> List.of(thread.getValue()).toString().contains("io.kindred"));
  }

  @Test
  void aScanEndsAtItsLimit() {
    node.onScan =
        (request, observer) -> ScriptedNode.succeed(observer, page("ab", "behind b", false));
    Scan<Key> scan = client.scan(ALL).withLimit(2);
    assertEquals("ab", texts(scan));
    assertFalse(scan.isDone());
    assertEquals(token("behind b"), scan.resumeToken());
    assertThrows(IllegalArgumentException.class, () -> client.scan(ALL).withLimit(0));
  }

  @Test
  void aScanFailsImmediatelyOrAtTheTimeout() {
    node.onScan =
        (request, observer) ->
            observer.onError(
                failure(
                    Status.Code.NOT_FOUND, io.kindred.v1.ErrorReason.ERROR_REASON_BUCKET_UNKNOWN));
    KindredException unknown = assertThrows(KindredException.class, () -> texts(client.scan(ALL)));
    assertEquals(ErrorReason.BUCKET_UNKNOWN, unknown.reason());
    assertEquals(1, unknown.attempts());
    assertEquals(WriteOutcome.NONE, unknown.outcome());
    node.onScan = (request, observer) -> observer.onError(DRAINING);
    try (KindredClient hasty = client(Duration.ofMillis(300))) {
      KindredException late = assertThrows(KindredException.class, () -> hasty.scan(ALL).count());
      assertEquals(ErrorReason.NODE_DRAINING, late.reason());
      assertTrue(late.attempts() > 1);
    }
  }

  @Test
  void countsKeysAndReturnsTheirValues() {
    node.onScan =
        (request, observer) -> {
          ScanResponse.Builder page = page("ab", "end", true).toBuilder();
          if (request.getContent() == ScanRequest.Content.CONTENT_COUNT) {
            page.clearRows();
          } else {
            MergedValue counter = MergedValue.newBuilder().setCount(3).build();
            page.getRowsBuilder(0).setResult(ScriptedNode.merged(counter));
            page.getRowsBuilder(1).setResult(ScriptedNode.found("c", "x"));
          }
          ScriptedNode.succeed(observer, page.build());
        };
    assertEquals(7, client.scan(ALL).count());
    List<KeyState> states = new ArrayList<>();
    client.scan(ALL).withValues().forEach(states::add);
    assertEquals(3, states.get(0).merged().orElseThrow().getCount());
    assertEquals(Key.of("b", "b"), states.get(1).key());
    assertTrue(states.get(1).result().orElseThrow() instanceof GetResult.Found);
  }

  @Test
  void aWatchDeliversEventsAndResumes() {
    WatchResponse.Builder change =
        WatchResponse.newBuilder()
            .addChanges(
                KeyChange.newBuilder().setKey(key('a')).setState(ScriptedNode.absent("context")));
    node.onWatch =
        (request, observer) -> {
          WatchResponse.Builder events = WatchResponse.newBuilder();
          if (node.watches.size() == 1) {
            observer.onNext(events.setResumeToken(ScriptedNode.bytes("begun")).build());
            observer.onNext(
                events.setSynced(true).setResumeToken(ScriptedNode.bytes("in step")).build());
            observer.onError(DRAINING);
            return;
          }
          observer.onNext(
              change
                  .clone()
                  .setGap(true)
                  .setSynced(true)
                  .setCompleteUntil(Timestamp.newBuilder().setSeconds(1))
                  .setResumeToken(ScriptedNode.bytes("3"))
                  .build());
          observer.onNext(change.clone().setResumeToken(ScriptedNode.bytes("4")).build());
        };
    List<String> kinds = new ArrayList<>();
    try (Watch watch = client.watch(Key.of("b", "a")).includingCurrent().withoutData()) {
      for (WatchEvent event : watch) {
        kinds.add(event.getClass().getSimpleName());
        if (kinds.size() == 5) {
          break;
        }
      }
      assertEquals(token("3"), watch.resumeToken());
      assertEquals(Instant.ofEpochSecond(1), watch.completeUntil().orElseThrow());
    }
    assertEquals(List.of("Synced", "Gap", "Change", "Synced", "Change"), kinds);
    assertEquals("in step", node.watches.get(1).getResumeToken().toStringUtf8());
    assertEquals("a", node.watches.get(0).getKey().getKey().toStringUtf8());
    assertTrue(node.watches.get(0).getIncludeCurrent() && node.watches.get(0).getOmitData());
  }

  @Test
  void aMirrorReloadsInsteadOfApplyingAReplayedState() {
    node.onWatch =
        (request, observer) -> {
          boolean isFirst = node.watches.size() == 1;
          observer.onNext(changed(isFirst ? "2" : "3", false));
          if (isFirst) {
            observer.onNext(changed("1", true));
          }
        };
    Mirror<Integer> mirror = client.bucket("b", Integer.class).mirror("a");
    for (int value = 2; value != 3; value = mirror.get("a").orElseThrow()) {
      assertEquals(2, value);
      Thread.yield();
    }
    assertTrue(node.watches.get(1).getResumeToken().isEmpty());
    mirror.close();
    assertThrows(KindredException.class, mirror::entries);
  }

  private static WatchResponse changed(String data, boolean replayed) {
    return WatchResponse.newBuilder()
        .addChanges(
            KeyChange.newBuilder()
                .setKey(key('a'))
                .setState(ScriptedNode.found("context", data))
                .setReplayed(replayed))
        .setSynced(!replayed)
        .setResumeToken(ScriptedNode.bytes("token"))
        .build();
  }

  @Test
  void aTypedListResumesAtAnItemThatWasOnlyLookedAt() {
    ScanResponse.Builder page = page("ab", "end", true).toBuilder();
    page.getRowsBuilderList().forEach(row -> row.setResumeToken(row.getKey().getKey()));
    node.onScan = (request, observer) -> ScriptedNode.succeed(observer, page.build());
    try (TypedIteration<String> keys = client.bucket("b", Integer.class).keys("")) {
      Iterator<String> iterator = keys.iterator();
      assertEquals("a", iterator.next());
      assertTrue(iterator.hasNext());
      assertEquals(token("a"), keys.resumeToken());
    }
  }

  @Test
  void aWatchEndsWhenItIsClosedInterruptedOrLosesItsClient() {
    node.onWatch =
        (request, observer) -> observer.onNext(WatchResponse.newBuilder().setSynced(true).build());
    Watch watch = client.watch(ALL);
    AtomicInteger events = new AtomicInteger();
    watch.forEach(
        event -> {
          events.incrementAndGet();
          new Thread(watch::close).start();
        });
    assertEquals(1, events.get());
    KindredException interrupted =
        assertThrows(
            KindredException.class,
            () -> client.watch(ALL).forEach(event -> Thread.currentThread().interrupt()));
    assertTrue(Thread.interrupted());
    assertEquals(Status.Code.CANCELLED, interrupted.code());
    KindredException closed =
        assertThrows(
            KindredException.class, () -> client.watch(ALL).forEach(event -> client.close()));
    assertEquals(Status.Code.UNAVAILABLE, closed.code());
  }
}
