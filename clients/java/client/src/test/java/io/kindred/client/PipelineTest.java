package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNotSame;
import static org.junit.jupiter.api.Assertions.assertSame;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Context;
import io.grpc.Metadata;
import io.grpc.Status;
import io.grpc.inprocess.InProcessChannelBuilder;
import io.grpc.stub.StreamObserver;
import io.kindred.v1.ItemStatus;
import io.kindred.v1.MergedValue;
import io.kindred.v1.Operation;
import io.kindred.v1.OperationResult;
import io.kindred.v1.PipelineRequest;
import io.kindred.v1.PipelineResponse;
import io.kindred.v1.PutRequest;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.TimeoutException;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Supplier;
import org.junit.jupiter.api.AfterEach;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;

@Timeout(60)
class PipelineTest {

  private static final AtomicInteger NAMES = new AtomicInteger();
  private static final Key KEY = Key.of("default", "a");

  /** A batch of operations and the stream that it arrived on. */
  private record Group(StreamObserver<PipelineResponse> stream, List<Operation> operations) {}

  private final ScriptedNode node = new ScriptedNode("pipeline-" + NAMES.incrementAndGet());
  private final BlockingQueue<Group> groups = new LinkedBlockingQueue<>();
  private final KindredClient client = client(Duration.ofSeconds(30));

  private KindredClient client(Duration timeout) {
    return KindredClient.builder()
        .endpoints(node.name())
        .timeout(timeout)
        .channels(InProcessChannelBuilder::forName)
        .build();
  }

  PipelineTest() {
    node.onPipeline = observer -> requests(groups::add, observer);
  }

  /** Returns the node's side of a stream, which passes each message to a handler. */
  private static StreamObserver<PipelineRequest> requests(
      Consumer<Group> handler, StreamObserver<PipelineResponse> observer) {
    return new StreamObserver<>() {
      @Override
      public void onNext(PipelineRequest request) {
        handler.accept(new Group(observer, request.getOperationsList()));
      }

      @Override
      public void onError(Throwable error) {
        // The client has disconnected.
      }

      @Override
      public void onCompleted() {
        observer.onCompleted();
      }
    };
  }

  @AfterEach
  void close() {
    client.close();
    node.close();
  }

  private static PipelineResponse found(Operation operation, String text) {
    return PipelineResponse.newBuilder()
        .addResults(
            OperationResult.newBuilder()
                .setId(operation.getId())
                .setGet(ScriptedNode.found("c", text)))
        .build();
  }

  private static void respond(Group group) {
    group
        .operations()
        .forEach(
            operation ->
                group.stream()
                    .onNext(found(operation, operation.getGet().getKey().getKey().toStringUtf8())));
  }

  @Test
  void getRejectsACrdt() throws Exception {
    try (KindredPipeline pipeline = client.pipeline()) {
      CompletableFuture<GetResult> future = pipeline.get(KEY);
      Group group = groups.take();
      group.stream()
          .onNext(
              PipelineResponse.newBuilder()
                  .addResults(
                      OperationResult.newBuilder()
                          .setId(group.operations().get(0).getId())
                          .setGet(ScriptedNode.merged(MergedValue.getDefaultInstance())))
                  .build());
      ExecutionException error = assertThrows(ExecutionException.class, future::get);
      assertEquals(
          io.kindred.client.ErrorReason.TYPE_MISMATCH,
          ((KindredException) error.getCause()).reason());
    }
  }

  @Test
  void continuesWithARotatedToken() throws Exception {
    AtomicReference<String> token = new AtomicReference<>("first");
    try (KindredClient known =
            KindredClient.builder()
                .endpoints(node.name())
                .timeout(Duration.ofSeconds(30))
                .allowPlaintextToken(true)
                .bearerToken(token::get)
                .channels(InProcessChannelBuilder::forName)
                .build();
        KindredPipeline pipeline = known.pipeline()) {
      CompletableFuture<GetResult> early = pipeline.get(KEY);
      Group first = groups.take();
      reject(first);
      ExecutionException error = assertThrows(ExecutionException.class, early::get);
      KindredException rejected = assertInstanceOf(KindredException.class, error.getCause());
      assertEquals(Status.Code.UNAUTHENTICATED, rejected.code());

      CompletableFuture<GetResult> late = pipeline.get(KEY);
      Group second = groups.take();
      assertSame(first.stream(), second.stream());
      token.set("second");
      reject(second);
      Group third = groups.take();
      assertNotSame(first.stream(), third.stream());
      respond(third);
      assertInstanceOf(GetResult.Found.class, late.get());
    }
    Metadata.Key<String> name = Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
    assertEquals(
        List.of("Bearer first", "Bearer second"),
        node.headers.stream().map(headers -> headers.get(name)).toList());
  }

  @Test
  void survivesAFailedTokenRenewal() throws Exception {
    AtomicInteger tokenRequests = new AtomicInteger();
    Supplier<String> token =
        () -> {
          // The token is fetched when the stream opens, after the rejection, and for the next
          // stream.
          if (tokenRequests.incrementAndGet() == 2) {
            throw new IllegalStateException("no response from the identity provider");
          }
          return "token";
        };
    try (KindredClient known =
            KindredClient.builder()
                .endpoints(node.name())
                .timeout(Duration.ofSeconds(30))
                .allowPlaintextToken(true)
                .bearerToken(token)
                .channels(InProcessChannelBuilder::forName)
                .build();
        KindredPipeline pipeline = known.pipeline()) {
      CompletableFuture<GetResult> get = pipeline.get(KEY);
      reject(groups.take());
      Group second = groups.poll(10, TimeUnit.SECONDS);
      assertNotNull(second);
      respond(second);
      assertInstanceOf(GetResult.Found.class, get.get());
    }
  }

  private static void reject(Group group) {
    ItemStatus rejection =
        ItemStatus.newBuilder().setCode(Status.Code.UNAUTHENTICATED.value()).build();
    group
        .operations()
        .forEach(
            operation ->
                group.stream()
                    .onNext(
                        PipelineResponse.newBuilder()
                            .addResults(
                                OperationResult.newBuilder()
                                    .setId(operation.getId())
                                    .setStatus(rejection))
                            .build()));
  }

  @Test
  void handlesResponsesInAnyOrder() throws Exception {
    try (KindredPipeline pipeline = client.pipeline()) {
      List<CompletableFuture<GetResult>> futures = new ArrayList<>();
      for (int i = 0; i < 50; i++) {
        futures.add(pipeline.get(Key.of("default", "k" + i)));
      }
      List<Group> received = new ArrayList<>();
      int count = 0;
      while (count < 50) {
        Group group = groups.take();
        received.add(0, group);
        count += group.operations().size();
      }
      received.forEach(PipelineTest::respond);
      for (int i = 0; i < 50; i++) {
        GetResult.Found found = assertInstanceOf(GetResult.Found.class, futures.get(i).get());
        assertEquals("k" + i, found.value().text());
      }
    }
  }

  @Test
  void blocksAtTheInFlightLimit() throws Exception {
    try (KindredPipeline pipeline = client.pipeline(2)) {
      pipeline.get(KEY);
      pipeline.get(KEY);
      CompletableFuture<CompletableFuture<GetResult>> third =
          CompletableFuture.supplyAsync(() -> pipeline.get(KEY));
      List<Group> held = new ArrayList<>();
      int count = 0;
      while (count < 2) {
        Group group = groups.take();
        held.add(group);
        count += group.operations().size();
      }
      assertFalse(third.isDone());
      held.forEach(PipelineTest::respond);
      CompletableFuture<GetResult> result = third.get();
      respond(groups.take());
      assertInstanceOf(GetResult.Found.class, result.get());
    }
  }

  @Test
  void retriesPendingOperationsWhenTheStreamBreaks() throws Exception {
    try (KindredPipeline pipeline = client.pipeline()) {
      CompletableFuture<WriteResult> put = pipeline.put(KEY, Value.of("milk"));
      Group first = groups.take();
      first.stream().onError(Status.UNAVAILABLE.asRuntimeException());
      Group second = groups.take();
      Operation again = second.operations().get(0);
      PutRequest.Builder marked = first.operations().get(0).getPut().toBuilder();
      marked.getOptionsBuilder().setRetry(true);
      assertEquals(marked.build(), again.getPut());
      assertEquals(16, again.getPut().getOptions().getRequestId().size());
      second.stream()
          .onNext(
              PipelineResponse.newBuilder()
                  .addResults(
                      OperationResult.newBuilder()
                          .setId(again.getId())
                          .setPut(ScriptedNode.stored("c", 1)))
                  .build());
      assertEquals(1, put.get().versionsHeld());
    }
  }

  @Test
  void onlyReadsLeaveAFrozenNode() throws Exception {
    try (ScriptedNode frozen = new ScriptedNode("frozen-" + NAMES.incrementAndGet())) {
      try (KindredClient both =
              KindredClient.builder()
                  .endpoints(frozen.name(), node.name())
                  .timeout(Duration.ofSeconds(30))
                  .channels(InProcessChannelBuilder::forName)
                  .build();
          KindredPipeline pipeline = both.pipeline()) {
        CompletableFuture<Void> holdsWrite = new CompletableFuture<>();
        // The node freezes when it receives a read after the write.
        frozen.onPipeline =
            observer ->
                requests(group -> frozen.ignoresProbes = !holdsWrite.complete(null), observer);
        node.onPipeline = observer -> requests(PipelineTest::respond, observer);
        // The endpoints take turns once both are connected. The healthy node's responses are
        // invalid for a write, so only the frozen node leaves one pending.
        CompletableFuture<WriteResult> put;
        do {
          put = pipeline.put(KEY, Value.of("milk"));
          CompletableFuture.anyOf(put.exceptionally(error -> null), holdsWrite).get();
        } while (!holdsWrite.isDone());
        while (!frozen.ignoresProbes) {
          assertInstanceOf(GetResult.Found.class, pipeline.get(KEY).get());
        }
        assertTrue(put.cancel(false), "the write left the frozen node");
      }
    }
  }

  @Test
  void anOperationOutlivesItsContext() throws Exception {
    try (KindredPipeline pipeline = client.pipeline()) {
      Context.CancellableContext context = Context.current().withCancellation();
      CompletableFuture<GetResult> get = context.call(() -> pipeline.get(KEY));
      Group group = groups.take();
      context.cancel(null);
      respond(group);
      assertInstanceOf(GetResult.Found.class, get.get());
    }
  }

  @Test
  void aCallbackCanUseTheSlotOfItsOperation() throws Exception {
    try (KindredPipeline pipeline = client.pipeline(1)) {
      CompletableFuture<GetResult> second =
          pipeline.get(KEY).thenCompose(first -> pipeline.get(KEY));
      respond(groups.take());
      respond(groups.take());
      assertInstanceOf(GetResult.Found.class, second.get());
    }
  }

  @Test
  void rejectsAResultOfTheWrongType() throws Exception {
    try (KindredPipeline pipeline = client.pipeline()) {
      CompletableFuture<WriteResult> put = pipeline.put(KEY, Value.of("milk"));
      respond(groups.take());
      ExecutionException error = assertThrows(ExecutionException.class, put::get);
      KindredException failure = assertInstanceOf(KindredException.class, error.getCause());
      assertEquals(WriteOutcome.UNKNOWN, failure.outcome());
    }
  }

  @Test
  void aWriteWhoseStreamsKeepBreakingIsUnknown() throws Exception {
    try (KindredPipeline pipeline = client.pipeline()) {
      CompletableFuture<WriteResult> put = pipeline.put(KEY, Value.of("milk"));
      for (int attempt = 0; attempt < 4; attempt++) {
        groups.take().stream().onError(Status.UNAVAILABLE.asRuntimeException());
      }
      ExecutionException error = assertThrows(ExecutionException.class, put::get);
      KindredException failure = assertInstanceOf(KindredException.class, error.getCause());
      assertEquals(WriteOutcome.UNKNOWN, failure.outcome());
      assertEquals(4, failure.attempts());
    }
  }

  @Test
  void retriesPendingOperationsAfterAnyStreamError() throws Exception {
    try (KindredPipeline pipeline = client.pipeline()) {
      CompletableFuture<GetResult> get = pipeline.get(KEY);
      groups.take().stream().onError(Status.RESOURCE_EXHAUSTED.asRuntimeException());
      respond(groups.take());
      assertInstanceOf(GetResult.Found.class, get.get());
    }
  }

  @Test
  void rejectsAnOversizedOperation() throws Exception {
    try (KindredPipeline pipeline = client.pipeline(1)) {
      CompletableFuture<WriteResult> put = pipeline.put(KEY, Value.of("x".repeat((3 << 20) + 1)));
      ExecutionException error = assertThrows(ExecutionException.class, put::get);
      KindredException failure = assertInstanceOf(KindredException.class, error.getCause());
      assertEquals(ErrorReason.TOO_LARGE, failure.reason());
      assertEquals(WriteOutcome.NOT_APPLIED, failure.outcome());
      // The operation has freed its slot and doesn't affect later ones.
      CompletableFuture<GetResult> get = pipeline.get(KEY);
      respond(groups.take());
      assertInstanceOf(GetResult.Found.class, get.get());
    }
  }

  @Test
  void limitsMultiOperationMessagesToOneMebibyte() throws Exception {
    try (KindredPipeline pipeline = client.pipeline()) {
      String text = "x".repeat(700_000);
      for (int i = 0; i < 20; i++) {
        pipeline.put(KEY, Value.of(text));
      }
      int count = 0;
      while (count < 20) {
        Group group = groups.take();
        assertEquals(1, group.operations().size());
        count++;
        group.stream()
            .onNext(
                PipelineResponse.newBuilder()
                    .addResults(
                        OperationResult.newBuilder()
                            .setId(group.operations().get(0).getId())
                            .setPut(ScriptedNode.stored("c", 1)))
                    .build());
      }
    }
  }

  @Test
  void anOperationWithoutAResponseTimesOut() throws Exception {
    // The timeout leaves a busy machine time to send the operation.
    Duration timeout = Duration.ofSeconds(3);
    try (KindredClient impatient = client(timeout);
        KindredPipeline pipeline = impatient.pipeline()) {
      CompletableFuture<WriteResult> put = pipeline.put(KEY, Value.of("milk"));
      var sent = groups.take().operations().get(0).getTimeout();
      assertTrue(Duration.ofSeconds(sent.getSeconds(), sent.getNanos()).compareTo(timeout) <= 0);
      ExecutionException error = assertThrows(ExecutionException.class, put::get);
      KindredException failure = assertInstanceOf(KindredException.class, error.getCause());
      assertEquals(Status.Code.DEADLINE_EXCEEDED, failure.code());
      assertEquals(WriteOutcome.UNKNOWN, failure.outcome());
    }
  }

  @Test
  void closeWaitsForResponses() throws Exception {
    KindredPipeline pipeline = client.pipeline();
    CompletableFuture<GetResult> get = pipeline.get(KEY);
    CompletableFuture<Void> closed = CompletableFuture.runAsync(pipeline::close);
    Group group = groups.take();
    assertFalse(closed.isDone());
    respond(group);
    closed.get();
    // Its response has already arrived, so it needs no further message.
    assertNotNull(get.get(5, TimeUnit.SECONDS));
    assertThrows(IllegalStateException.class, () -> pipeline.get(KEY));
  }

  @Test
  void mayBeClosedTwiceBeforeTheServerEndsTheStream() throws Exception {
    CompletableFuture<Void> completed = new CompletableFuture<>();
    node.onPipeline =
        observer ->
            new StreamObserver<>() {
              @Override
              public void onNext(PipelineRequest request) {
                respond(new Group(observer, request.getOperationsList()));
              }

              @Override
              public void onError(Throwable error) {
                completed.completeExceptionally(error);
              }

              @Override
              public void onCompleted() {
                completed.complete(null);
              }
            };
    KindredPipeline pipeline = client.pipeline();
    pipeline.get(KEY).get();
    pipeline.close();
    pipeline.close();
    completed.get();
  }

  @Test
  void anOperationThatTheCallerTimesOutFreesItsSlot() throws Exception {
    try (KindredPipeline pipeline = client.pipeline(1)) {
      CompletableFuture<GetResult> slow = pipeline.get(KEY);
      groups.take();
      slow.orTimeout(20, TimeUnit.MILLISECONDS);
      CompletableFuture<GetResult> next = pipeline.get(KEY);
      assertInstanceOf(
          TimeoutException.class, assertThrows(ExecutionException.class, slow::get).getCause());
      respond(groups.take());
      assertInstanceOf(GetResult.Found.class, next.get());
    }
  }

  @Test
  void aCanceledOperationFreesItsSlot() throws Exception {
    try (KindredPipeline pipeline = client.pipeline(1)) {
      pipeline.get(KEY).cancel(true);
      Key other = Key.of("default", "b");
      CompletableFuture<GetResult> next = pipeline.get(other);
      // The canceled operation may already have been sent.
      Group group = groups.take();
      boolean alone =
          group.operations().stream()
              .noneMatch(operation -> operation.getGet().getKey().equals(Requests.key(other)));
      respond(alone ? groups.take() : group);
      assertInstanceOf(GetResult.Found.class, next.get());
    }
  }
}
