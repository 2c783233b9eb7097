package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.CallCredentials;
import io.grpc.CompositeChannelCredentials;
import io.grpc.Context;
import io.grpc.InsecureChannelCredentials;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.grpc.stub.MetadataUtils;
import io.grpc.stub.ServerCallStreamObserver;
import io.grpc.stub.StreamObserver;
import io.kindred.v1.ErrorDetail;
import io.kindred.v1.GetResponse;
import io.kindred.v1.ItemStatus;
import io.kindred.v1.Operation;
import io.kindred.v1.OperationResult;
import io.kindred.v1.PipelineRequest;
import io.kindred.v1.PipelineResponse;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.Executor;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.ValueSource;

/**
 * The node never responds to a get of {@code HELD}, which keeps enough calls in flight for
 * batching. It responds to other unary calls immediately, and each test responds to the batched
 * ones.
 */
@Timeout(120)
class BatchingTest {

  private static final AtomicInteger NAMES = new AtomicInteger();
  private static final Key HELD = Key.of("default", "held");
  private static final Key KEY = Key.of("default", "k");
  private static final Context.Key<String> TENANT = Context.keyWithDefault("tenant", "none");
  private static final Metadata.Key<String> AUTHORIZATION =
      Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);

  private final ScriptedNode node = new ScriptedNode("batching-" + NAMES.incrementAndGet());
  private final BlockingQueue<Received> received = new LinkedBlockingQueue<>();
  private final List<NodeStream> streams = new CopyOnWriteArrayList<>();
  private final AtomicLong clock = new AtomicLong();
  private KindredAsyncClient client;

  private record Received(Operation operation, NodeStream stream) {
    void respond(OperationResult.Builder result) {
      stream.respond(result.setId(operation.getId()).build());
    }

    void succeed() {
      respond(OperationResult.newBuilder().setPut(ScriptedNode.stored("batched", 1)));
    }
  }

  /** The node's side of a stream, which ends once it is half-closed and has sent every result. */
  private final class NodeStream implements StreamObserver<PipelineRequest> {
    private final StreamObserver<PipelineResponse> results;
    private final CompletableFuture<Void> canceled = new CompletableFuture<>();
    private final CompletableFuture<Void> halfClosed = new CompletableFuture<>();
    private int pending;
    private int bytes;
    private boolean ended;

    NodeStream(StreamObserver<PipelineResponse> results) {
      this.results = results;
      ((ServerCallStreamObserver<PipelineResponse>) results)
          .setOnCancelHandler(() -> canceled.complete(null));
      streams.add(this);
    }

    @Override
    public synchronized void onNext(PipelineRequest request) {
      pending += request.getOperationsCount();
      bytes += request.getSerializedSize();
      request.getOperationsList().forEach(each -> received.add(new Received(each, this)));
    }

    synchronized void respond(OperationResult result) {
      if (!ended) {
        results.onNext(PipelineResponse.newBuilder().addResults(result).build());
      }
      if (--pending == 0 && halfClosed.isDone()) {
        end(null);
      }
    }

    synchronized void end(Throwable error) {
      if (!ended && error == null) {
        results.onCompleted();
      } else if (!ended) {
        results.onError(error);
      }
      ended = true;
    }

    @Override
    public synchronized void onError(Throwable error) {
      ended = true;
    }

    @Override
    public synchronized void onCompleted() {
      halfClosed.complete(null);
      if (pending == 0) {
        end(null);
      }
    }
  }

  BatchingTest() {
    node.onPipeline = NodeStream::new;
    node.onGet =
        (request, observer) -> {
          if (!request.getKey().getKey().toStringUtf8().equals("held")) {
            ScriptedNode.succeed(observer, ScriptedNode.found("c", "unary"));
          }
        };
  }

  @AfterEach
  void close() {
    client.close();
    node.close();
  }

  private void connect(UnaryOperator<KindredClientBuilder> options) {
    client =
        options
            .apply(
                KindredClient.builder()
                    .endpoints(node.name())
                    .timeout(Duration.ofMinutes(5))
                    .channels(InProcessChannelBuilder::forName)
                    .batchingClock(clock::get))
            .buildAsync();
  }

  /** Connects a client that has enough calls in flight and has checked the endpoint. */
  private void busy(UnaryOperator<KindredClientBuilder> options) {
    connect(options);
    int expected = node.gets.size() + Batcher.CALLS_MIN - 1;
    hold(Batcher.CALLS_MIN - 1);
    waitUntil(() -> node.gets.size() == expected);
    probe();
  }

  private void busy() {
    busy(UnaryOperator.identity());
  }

  private void hold(int calls) {
    for (int i = 0; i < calls; i++) {
      client.get(HELD);
    }
  }

  private void probe() {
    assertUnary(() -> client.get(KEY));
    Engine engine = client.engine();
    engine
        .batching()
        .map(engine.pool().at(node.name())::batcher)
        .ifPresent(batcher -> waitUntil(() -> !batcher.isProbing()));
  }

  private static void waitUntil(BooleanSupplier condition) {
    while (!condition.getAsBoolean()) {
      assertFalse(Thread.interrupted(), "timed out");
      Thread.yield();
    }
  }

  /** Fails if the call is batched, because no test responds to it then. */
  private void assertUnary(Supplier<CompletableFuture<?>> call) {
    CompletableFuture<?> result = call.get();
    waitUntil(() -> result.isDone() || !received.isEmpty());
    assertNull(received.peek());
    result.join();
  }

  private void assertBatched() throws InterruptedException {
    CompletableFuture<WriteResult> put = put();
    received.take().succeed();
    assertEquals(CausalContext.of(ScriptedNode.bytes("batched")), put.join().context());
  }

  private CompletableFuture<WriteResult> put() {
    return client.put(KEY, Value.of("v"));
  }

  private static KindredException failure(CompletableFuture<?> call) {
    return assertInstanceOf(
        KindredException.class, assertThrows(CompletionException.class, call::join).getCause());
  }

  private static ErrorDetail.Builder notApplied(io.kindred.v1.ErrorReason reason) {
    return ScriptedNode.detail(reason, io.kindred.v1.WriteOutcome.WRITE_OUTCOME_NOT_APPLIED, true);
  }

  private static OperationResult.Builder failed(Status.Code code, ErrorDetail.Builder detail) {
    return OperationResult.newBuilder()
        .setStatus(
            ItemStatus.newBuilder().setCode(code.value()).setMessage("scripted").setDetail(detail));
  }

  @Test
  void batchedAndPipelinedOperationsKeepTheirTraceContexts() throws InterruptedException {
    ThreadLocal<Map<String, String>> span = ThreadLocal.withInitial(Map::of);
    busy(builder -> builder.traceContext(span::get));
    try (KindredPipeline pipeline = client.pipeline()) {
      for (String name : List.of("ann", "ben")) {
        span.set(Map.of("traceparent", name, "tracestate", "a=" + name));
        client.put(Key.of("default", name), Value.of("v"));
        pipeline.put(Key.of("default", name), Value.of("v"));
      }
      for (int i = 0; i < 4; i++) {
        Received next = received.take();
        next.succeed();
        String name = next.operation().getPut().getKey().getKey().toStringUtf8();
        assertEquals(name, next.operation().getTraceparent());
        assertEquals("a=" + name, next.operation().getTracestate());
      }
    }
    assertTrue(TraceContextTest.headers(node).stream().allMatch("null null"::equals));
  }

  @Test
  void leavesCallsUnaryUntilEnoughAreInFlight() {
    connect(UnaryOperator.identity());
    hold(Batcher.CALLS_MIN - 2);
    for (int i = 0; i < 20; i++) {
      probe();
    }
    assertEquals(List.of(), streams);
  }

  @Test
  void givesConcurrentCallsTheirOwnResults() throws Exception {
    busy();
    widenWindow();
    List<CompletableFuture<GetResult>> gets = new ArrayList<>();
    for (int i = 0; i < 100; i++) {
      gets.add(client.get(Key.of("default", "key" + i)));
    }
    List<Received> calls = new ArrayList<>();
    while (calls.size() < gets.size()) {
      calls.add(0, received.take());
    }
    for (Received call : calls) {
      String name = call.operation().getGet().getKey().getKey().toStringUtf8();
      call.respond(OperationResult.newBuilder().setGet(ScriptedNode.found("c", name)));
    }
    for (int i = 0; i < gets.size(); i++) {
      assertEquals("key" + i, ((GetResult.Found) gets.get(i).join()).value().text());
    }
    assertTrue(calls.stream().map(Received::stream).distinct().count() < calls.size());
  }

  @Test
  void reportsTheSameErrorAsAUnaryCall() throws Exception {
    busy();
    ErrorDetail.Builder detail = notApplied(io.kindred.v1.ErrorReason.ERROR_REASON_TOO_LARGE);
    node.onPut =
        (request, observer) ->
            observer.onError(ScriptedNode.failure(Status.Code.INVALID_ARGUMENT, detail));
    KindredException unary = failure(client.put(KEY, Value.of(new byte[5_000])));
    CompletableFuture<WriteResult> put = put();
    received.take().respond(failed(Status.Code.INVALID_ARGUMENT, detail));
    KindredException batched = failure(put);
    assertEquals(unary.getMessage(), batched.getMessage());
    assertEquals(unary.detail(), batched.detail());
    assertEquals(unary.getCause().toString(), batched.getCause().toString());
    assertEquals(WriteOutcome.NOT_APPLIED, batched.outcome());
    assertBatched();
  }

  @Test
  void retriesAFailedOperationAsAUnaryCall() throws Exception {
    busy();
    CompletableFuture<WriteResult> put = put();
    Received call = received.take();
    call.respond(
        failed(
            Status.Code.UNAVAILABLE,
            notApplied(io.kindred.v1.ErrorReason.ERROR_REASON_NOT_ENOUGH_REPLICAS)));
    put.join();
    assertEquals(List.of(call.operation().getPut()), node.puts);
  }

  @Test
  void rejectsAResultOfTheWrongType() throws Exception {
    busy();
    CompletableFuture<WriteResult> put = put();
    received.take().respond(OperationResult.newBuilder().setGet(GetResponse.getDefaultInstance()));
    assertEquals(Status.Code.INTERNAL, failure(put).code());
    assertEquals(WriteOutcome.UNKNOWN, failure(put).outcome());
    assertUnary(this::put);
  }

  @Test
  void keepsTheFirstCallersContextOutOfTheStream() throws Exception {
    busy();
    Context.CancellableContext context = Context.ROOT.withValue(TENANT, "a").withCancellation();
    CompletableFuture<WriteResult> first = context.call(this::put);
    received.take();
    CompletableFuture<String> second =
        Context.ROOT.withValue(TENANT, "b").call(this::put).thenApply(result -> TENANT.get());
    CompletableFuture<Void> finished = new CompletableFuture<>();
    second.thenRun(() -> finished.complete(null));
    Received other = received.take();
    context.cancel(null);
    assertEquals(Status.Code.CANCELLED, failure(first).code());
    assertEquals(WriteOutcome.UNKNOWN, failure(first).outcome());
    other.succeed();
    // Don't wait on the second future, because a waiting thread may run its callback.
    finished.join();
    assertEquals("b", second.join());
    assertEquals(List.of(), node.puts);
  }

  @Test
  void neverSendsACallThatEndsWhileItIsQueued() throws Exception {
    busy();
    CompletableFuture<Void> writerMayRun = new CompletableFuture<>();
    client.engine().timer().execute(writerMayRun::join);
    Context.CancellableContext context = Context.ROOT.withCancellation();
    CompletableFuture<GetResult> get = client.get(KEY);
    CompletableFuture<WriteResult> delete = context.call(() -> client.delete(KEY));
    get.cancel(true);
    context.cancel(null);
    assertEquals(WriteOutcome.NOT_APPLIED, failure(delete).outcome());
    writerMayRun.complete(null);
    assertBatched();
    assertEquals(List.of(), node.deletes);
  }

  @Test
  void timesOutOneCall() throws Exception {
    busy();
    CompletableFuture<WriteResult> patient = put();
    Received first = received.take();
    KindredException error =
        failure(client.engine().within(Duration.ofMillis(200), Context.ROOT, this::put));
    assertEquals(Status.Code.DEADLINE_EXCEEDED, error.code());
    assertTrue(first.operation().getTimeout().getSeconds() > 100);
    first.succeed();
    patient.join();
    assertEquals(List.of(), node.puts);
  }

  @Test
  void timesOutWithoutAContextDeadline() {
    busy();
    CompletableFuture<GetResponse> get =
        new UnaryOperation<>(
                client.engine(),
                io.kindred.v1.KeyValueServiceGrpc.getGetMethod(),
                io.kindred.v1.GetRequest.getDefaultInstance(),
                UnaryOperator.identity(),
                Optional.empty(),
                Attempts.ofRead(new RetryPolicy(4, () -> 0), Duration.ofMillis(50)),
                response -> response)
            .start();
    assertEquals(Status.Code.DEADLINE_EXCEEDED, failure(get).code());
  }

  @Test
  void aBlockingCallbackDelaysNoOtherCall() throws Exception {
    busy();
    CompletableFuture<WriteResult> first = put();
    CompletableFuture<WriteResult> second = put();
    CompletableFuture<Void> both = new CompletableFuture<>();
    first.thenRun(second::join).thenRun(() -> both.complete(null));
    received.take().succeed();
    received.take().succeed();
    assertNull(both.get());
  }

  @ParameterizedTest
  @ValueSource(booleans = {true, false})
  void retriesTheCallsOfABrokenStreamAndPausesBatching(boolean endsWithOk) throws Exception {
    busy();
    CompletableFuture<WriteResult> put = put();
    received.take().stream().end(endsWithOk ? null : Status.INVALID_ARGUMENT.asException());
    put.join();
    assertTrue(node.puts.get(0).getOptions().getRetry());
    assertUnary(this::put);
    clock.addAndGet(TimeUnit.SECONDS.toNanos(10));
    probe();
    assertBatched();
  }

  @Test
  void reportsAnUnknownOutcomeIfABrokenStreamIsNotRetried() throws Exception {
    busy(builder -> builder.attempts(1).batching(true));
    CompletableFuture<WriteResult> put = put();
    received.take().stream().end(Status.INTERNAL.asException());
    assertEquals(Status.Code.UNAVAILABLE, failure(put).code());
    assertEquals(WriteOutcome.UNKNOWN, failure(put).outcome());
  }

  @Test
  void resendsRejectedCallsWithinTheSameAttempt() throws Exception {
    busy(builder -> builder.attempts(1).batching(true));
    ErrorDetail.Builder detail = notApplied(io.kindred.v1.ErrorReason.ERROR_REASON_NODE_DRAINING);
    CompletableFuture<WriteResult> put = put();
    received.take().respond(failed(Status.Code.UNAUTHENTICATED, detail));
    put.join();
    put = put();
    received.take().stream().end(ScriptedNode.failure(Status.Code.UNAVAILABLE, detail));
    put.join();
    assertEquals(
        List.of(false, false), node.puts.stream().map(p -> p.getOptions().getRetry()).toList());
  }

  private void rejectPipelines() {
    node.onPipeline =
        results -> {
          NodeStream stream = new NodeStream(results);
          stream.end(Status.UNIMPLEMENTED.asException());
          return stream;
        };
  }

  @Test
  void requiresAnEndpointThatServesPipelines() {
    rejectPipelines();
    busy();
    probe();
    assertEquals(1, streams.size());
  }

  @Test
  void sendsSomeCallsAlone() throws Exception {
    busy();
    assertUnary(() -> client.put(KEY, Value.of(new byte[5_000])));
    Expiry undecodable = Expiry.after(Duration.ofSeconds(1L << 53));
    assertUnary(() -> client.put(KEY, Value.of("v"), PutOptions.DEFAULT.withExpiry(undecodable)));
    CompletableFuture<GetResult> get = client.get(KEY);
    received
        .take()
        .respond(OperationResult.newBuilder().setGet(ScriptedNode.found("c", "x".repeat(70_000))));
    get.join();
    assertUnary(() -> client.get(KEY));
    assertBatched();
  }

  @Test
  void stopsCountingStuckCalls() throws Exception {
    busy();
    widenWindow();
    hold(Batcher.CALLS_MAX);
    for (int i = 0; i < Batcher.CALLS_MAX - (Batcher.CALLS_MIN - 1); i++) {
      received.take();
    }
    CompletableFuture<WriteResult> put = put();
    clock.addAndGet(TimeUnit.SECONDS.toNanos(1));
    waitUntil(() -> put.isDone() || received.stream().anyMatch(one -> one.operation().hasPut()));
    received.stream().filter(one -> one.operation().hasPut()).forEach(Received::succeed);
    put.join();
  }

  private Batcher batcher(ScriptedNode of) {
    return client.engine().pool().at(of.name()).batcher(client.engine().batching().get());
  }

  private void widenWindow() {
    for (int i = 0; i < Batcher.CALLS_MAX; i++) {
      CallWindow.Slot slot = batcher(node).window().tryEnter(0);
      slot.succeeded();
      slot.release();
    }
  }

  /** Takes the window's free slots, and returns one of them. */
  private CallWindow.Slot fillWindow() {
    widenWindow();
    CallWindow.Slot slot = batcher(node).window().tryEnter(0);
    // The thread that ended the probe may not have widened the window yet.
    for (int taken = 1; taken < Batcher.CALLS_MAX / 2; taken++) {
      waitUntil(() -> batcher(node).window().tryEnter(0) != null);
    }
    waitUntil(() -> batcher(node).window().tryEnter(0) == null);
    return slot;
  }

  @Test
  void sendsWaitingCallsOldestFirstUnlessTheyHaveEnded() throws Exception {
    busy();
    CallWindow.Slot slot = fillWindow();
    KindredException late =
        failure(client.engine().within(Duration.ofMillis(50), Context.ROOT, this::put));
    assertEquals(Status.Code.DEADLINE_EXCEEDED, late.code());
    assertEquals(WriteOutcome.NOT_APPLIED, late.outcome());
    put().cancel(true);
    Context.CancellableContext context = Context.ROOT.withCancellation();
    CompletableFuture<WriteResult> canceled = context.call(this::put);
    context.cancel(null);
    assertEquals(WriteOutcome.NOT_APPLIED, failure(canceled).outcome());
    assertFalse(batcher(node).window().hasWaiting());

    List<String> names = List.of("ann", "ben", "cem");
    names.forEach(name -> client.put(Key.of("default", name), Value.of("v")));
    slot.release();
    for (String name : names) {
      Received next = received.take();
      assertEquals(name, next.operation().getPut().getKey().getKey().toStringUtf8());
      next.succeed();
    }
    assertEquals(List.of(), node.puts);
  }

  @Test
  void failsWaitingCallsAsNotAppliedWhenTheClientCloses() {
    busy();
    CallWindow.Slot slot = fillWindow();
    List<CompletableFuture<WriteResult>> puts = new ArrayList<>();
    while (puts.size() < 5_000) {
      puts.add(put());
    }
    client.close();
    slot.release();
    puts.forEach(put -> assertEquals(WriteOutcome.NOT_APPLIED, failure(put).outcome()));
  }

  @Test
  void movesWaitingCallsOffANodeThatDrains() {
    assertEquals(0, waitingPutsThatStay(() -> batcher(node).pause()));
  }

  @Test
  void keepsWaitingCallsWithANodeThatNeverServedStreams() {
    rejectPipelines();
    assertEquals(2, waitingPutsThatStay(() -> {}));
  }

  @Test
  void movesWaitingCallsOffADeadNodeThatNeverServedStreams() {
    rejectPipelines();
    Runnable kill =
        () -> {
          node.close();
          waitUntil(() -> !client.engine().pool().at(node.name()).isUsable(System.nanoTime()));
        };
    assertEquals(0, waitingPutsThatStay(kill));
  }

  /** Probes the node, and runs an event while two puts wait for it. Each has only one attempt. */
  private int waitingPutsThatStay(Runnable event) {
    try (ScriptedNode other = new ScriptedNode("batching-" + NAMES.incrementAndGet())) {
      connect(
          builder ->
              builder
                  .endpoints(node.name(), other.name())
                  .directRouting(false)
                  .attempts(1)
                  .batching(true));
      put().join();
      waitUntil(() -> client.engine().pool().at(node.name()).isReady());
      waitUntil(() -> client.engine().pool().at(other.name()).isReady());
      assertFalse(batcher(node).submit(null, null, Optional.empty()));
      waitUntil(() -> !batcher(node).isProbing());
      CallWindow.Slot slot = fillWindow();
      int before = node.puts.size();
      List<CompletableFuture<WriteResult>> puts = List.of(put(), put(), put(), put());
      waitUntil(batcher(node).window()::hasWaiting);
      event.run();
      slot.release();
      puts.forEach(CompletableFuture::join);
      return node.puts.size() - before;
    }
  }

  @Test
  void bypassesAStalledStreamAndCancelsItOnceItIsAbandoned() throws Exception {
    busy();
    CompletableFuture<WriteResult> stalled = put();
    NodeStream stream = received.take().stream();
    clock.addAndGet(TimeUnit.MILLISECONDS.toNanos(100));
    assertUnary(this::put);
    stalled.cancel(true);
    stream.canceled.get();
    assertBatched();
  }

  @Test
  void limitsTheSizeAndLifetimeOfAStream() throws Exception {
    busy();
    for (int i = 0; i < 300; i++) {
      CompletableFuture<WriteResult> put = client.put(KEY, Value.of(new byte[3_900]));
      received.take().succeed();
      put.join();
    }
    for (NodeStream stream : streams) {
      stream.halfClosed.get();
      assertTrue(stream.bytes < 600_000, "a stream carried " + stream.bytes + " bytes");
    }
  }

  @Test
  void sendsEachCallWithItsOwnToken() throws Exception {
    ThreadLocal<String> token = ThreadLocal.withInitial(() -> "another thread");
    token.set("a");
    busy(builder -> builder.bearerToken(token::get).allowPlaintextToken(true));
    CompletableFuture<WriteResult> first = put();
    Received held = received.take();
    assertEquals("Bearer a", node.headers.get(node.headers.size() - 1).get(AUTHORIZATION));
    token.set("b");
    CompletableFuture<WriteResult> second = put();
    // The call is unary unless the first stream has reached the end of its lifetime.
    waitUntil(() -> second.isDone() || !received.isEmpty());
    assertEquals("Bearer b", node.headers.get(node.headers.size() - 1).get(AUTHORIZATION));
    held.succeed();
    first.join();
  }

  @ParameterizedTest
  @ValueSource(strings = {"off", "no retries", "call credentials", "interceptor"})
  void staysOffWhereItWouldChangeBehavior(String reason) throws Exception {
    Metadata trace = new Metadata();
    trace.put(Metadata.Key.of("traceparent", Metadata.ASCII_STRING_MARSHALLER), "1");
    CallCredentials perCall =
        new CallCredentials() {
          @Override
          public void applyRequestMetadata(
              RequestInfo info, Executor executor, MetadataApplier applier) {
            applier.apply(trace);
          }
        };
    UnaryOperator<KindredClientBuilder> options =
        builder ->
            switch (reason) {
              case "off" -> builder.batching(false);
              case "no retries" -> builder.attempts(1);
              case "call credentials" ->
                  builder.credentials(
                      CompositeChannelCredentials.create(
                          InsecureChannelCredentials.create(), perCall));
              default ->
                  builder.channels(
                      name ->
                          InProcessChannelBuilder.forName(name)
                              .intercept(MetadataUtils.newAttachHeadersInterceptor(trace)));
            };
    busy(options);
    assertUnary(this::put);
    client.close();
    busy(builder -> options.apply(builder).batching(true));
    assertBatched();
  }

  @Test
  void closeFailsTheCallsInFlight() throws Exception {
    busy();
    CompletableFuture<WriteResult> put = put();
    received.take();
    // An idle program must be able to exit without closing its client.
    assertTrue(client.engine().timer().submit(() -> Thread.currentThread().isDaemon()).get());
    client.close();
    assertEquals(Status.Code.UNAVAILABLE, failure(put).code());
    assertEquals(WriteOutcome.UNKNOWN, failure(put).outcome());
    assertEquals(WriteOutcome.NOT_APPLIED, failure(put()).outcome());
  }
}
