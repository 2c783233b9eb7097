package io.kindred.client;

import com.google.protobuf.Any;
import com.google.rpc.Status;
import io.grpc.HandlerRegistry;
import io.grpc.Metadata;
import io.grpc.Server;
import io.grpc.ServerCall;
import io.grpc.ServerCallHandler;
import io.grpc.ServerInterceptor;
import io.grpc.ServerMethodDefinition;
import io.grpc.StatusRuntimeException;
import io.grpc.inprocess.InProcessServerBuilder;
import io.grpc.protobuf.StatusProto;
import io.grpc.stub.StreamObserver;
import io.kindred.v1.BatchGetRequest;
import io.kindred.v1.BatchGetResponse;
import io.kindred.v1.BatchWriteRequest;
import io.kindred.v1.BatchWriteResponse;
import io.kindred.v1.DeleteRequest;
import io.kindred.v1.DeleteResponse;
import io.kindred.v1.ErrorDetail;
import io.kindred.v1.ErrorReason;
import io.kindred.v1.GetPlacementRequest;
import io.kindred.v1.GetPlacementResponse;
import io.kindred.v1.GetRequest;
import io.kindred.v1.GetResponse;
import io.kindred.v1.GetTopologyRequest;
import io.kindred.v1.GetTopologyResponse;
import io.kindred.v1.KeyValueServiceGrpc.KeyValueServiceImplBase;
import io.kindred.v1.LongRunning;
import io.kindred.v1.MergedValue;
import io.kindred.v1.OperationServiceGrpc.OperationServiceImplBase;
import io.kindred.v1.PipelineRequest;
import io.kindred.v1.PipelineResponse;
import io.kindred.v1.ProbeServiceGrpc;
import io.kindred.v1.PutRequest;
import io.kindred.v1.PutResponse;
import io.kindred.v1.RegionStatus;
import io.kindred.v1.ScanRequest;
import io.kindred.v1.ScanResponse;
import io.kindred.v1.StartDeleteRequest;
import io.kindred.v1.StartDeleteResponse;
import io.kindred.v1.TopologyServiceGrpc.TopologyServiceImplBase;
import io.kindred.v1.TouchRequest;
import io.kindred.v1.TouchResponse;
import io.kindred.v1.UpdateRequest;
import io.kindred.v1.UpdateResponse;
import io.kindred.v1.WatchRequest;
import io.kindred.v1.WatchResponse;
import io.kindred.v1.WatchServiceGrpc.WatchServiceImplBase;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiConsumer;
import java.util.function.Function;

/** An in-process node that returns scripted responses and records its requests. */
final class ScriptedNode extends KeyValueServiceImplBase implements AutoCloseable {

  final List<GetRequest> gets = new CopyOnWriteArrayList<>();
  final List<PutRequest> puts = new CopyOnWriteArrayList<>();
  final List<DeleteRequest> deletes = new CopyOnWriteArrayList<>();
  final List<UpdateRequest> updates = new CopyOnWriteArrayList<>();
  final List<BatchGetRequest> batchGets = new CopyOnWriteArrayList<>();
  final List<BatchWriteRequest> batchWrites = new CopyOnWriteArrayList<>();
  final List<ScanRequest> scans = new CopyOnWriteArrayList<>();
  final List<WatchRequest> watches = new CopyOnWriteArrayList<>();
  final List<StartDeleteRequest> rangeDeletions = new CopyOnWriteArrayList<>();
  final List<Metadata> headers = new CopyOnWriteArrayList<>();

  volatile BiConsumer<GetRequest, StreamObserver<GetResponse>> onGet =
      (request, observer) -> succeed(observer, absent("nothing"));
  volatile BiConsumer<PutRequest, StreamObserver<PutResponse>> onPut =
      (request, observer) -> succeed(observer, PutResponse.newBuilder().setVersionsHeld(1).build());
  volatile BiConsumer<TouchRequest, StreamObserver<TouchResponse>> onTouch;
  volatile BiConsumer<UpdateRequest, StreamObserver<UpdateResponse>> onUpdate;
  volatile BiConsumer<BatchGetRequest, StreamObserver<BatchGetResponse>> onBatchGet;
  volatile BiConsumer<BatchWriteRequest, StreamObserver<BatchWriteResponse>> onBatchWrite;
  volatile BiConsumer<ScanRequest, StreamObserver<ScanResponse>> onScan;
  volatile BiConsumer<WatchRequest, StreamObserver<WatchResponse>> onWatch;
  volatile Function<StreamObserver<PipelineResponse>, StreamObserver<PipelineRequest>> onPipeline;

  /** The placement table to serve, or null for none. */
  volatile GetPlacementResponse placement;

  volatile RegionStatus region = RegionStatus.getDefaultInstance();

  /** True if probes get no response, as if the node were frozen. */
  volatile boolean ignoresProbes;

  final AtomicInteger placementRequests = new AtomicInteger();

  private final String name;
  private final Server server;

  ScriptedNode(String name) {
    this.name = name;
    try {
      server =
          InProcessServerBuilder.forName(name)
              .intercept(new Headers())
              .addService(this)
              .addService(new Topology())
              .addService(new Watches())
              .addService(new Deletions())
              .fallbackHandlerRegistry(new Probes())
              .build()
              .start();
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }

  String name() {
    return name;
  }

  @Override
  public void get(GetRequest request, StreamObserver<GetResponse> observer) {
    gets.add(request);
    onGet.accept(request, observer);
  }

  @Override
  public void put(PutRequest request, StreamObserver<PutResponse> observer) {
    puts.add(request);
    onPut.accept(request, observer);
  }

  @Override
  public void delete(DeleteRequest request, StreamObserver<DeleteResponse> observer) {
    deletes.add(request);
    succeed(observer, DeleteResponse.newBuilder().setVersionsHeld(1).build());
  }

  @Override
  public void touch(TouchRequest request, StreamObserver<TouchResponse> observer) {
    onTouch.accept(request, observer);
  }

  @Override
  public void update(UpdateRequest request, StreamObserver<UpdateResponse> observer) {
    updates.add(request);
    onUpdate.accept(request, observer);
  }

  @Override
  public void batchGet(BatchGetRequest request, StreamObserver<BatchGetResponse> observer) {
    batchGets.add(request);
    onBatchGet.accept(request, observer);
  }

  @Override
  public void batchWrite(BatchWriteRequest request, StreamObserver<BatchWriteResponse> observer) {
    batchWrites.add(request);
    onBatchWrite.accept(request, observer);
  }

  @Override
  public void scan(ScanRequest request, StreamObserver<ScanResponse> observer) {
    scans.add(request);
    onScan.accept(request, observer);
  }

  @Override
  public StreamObserver<PipelineRequest> pipeline(StreamObserver<PipelineResponse> observer) {
    return onPipeline.apply(observer);
  }

  @Override
  public void close() {
    server.shutdownNow();
  }

  static <T> void succeed(StreamObserver<T> observer, T message) {
    observer.onNext(message);
    observer.onCompleted();
  }

  static GetResponse absent(String context) {
    return GetResponse.newBuilder()
        .setState(GetResponse.State.STATE_ABSENT)
        .setContext(bytes(context))
        .build();
  }

  static GetResponse found(String context, String text) {
    return GetResponse.newBuilder()
        .setState(GetResponse.State.STATE_FOUND)
        .addVersions(version(text))
        .setContext(bytes(context))
        .build();
  }

  static GetResponse merged(MergedValue value) {
    return GetResponse.newBuilder()
        .setState(GetResponse.State.STATE_FOUND)
        .addVersions(io.kindred.v1.Version.newBuilder().setMerged(value))
        .build();
  }

  static GetResponse conflict(String context, String... texts) {
    GetResponse.Builder response =
        GetResponse.newBuilder()
            .setState(GetResponse.State.STATE_CONFLICT)
            .setContext(bytes(context));
    for (String text : texts) {
      response.addVersions(version(text));
    }
    return response.build();
  }

  static PutResponse stored(String context, int versionsHeld) {
    return PutResponse.newBuilder()
        .setContext(bytes(context))
        .setVersionsHeld(versionsHeld)
        .build();
  }

  private static io.kindred.v1.Version version(String text) {
    return io.kindred.v1.Version.newBuilder()
        .setValue(io.kindred.v1.Value.newBuilder().setData(bytes(text)))
        .build();
  }

  static com.google.protobuf.ByteString bytes(String text) {
    return com.google.protobuf.ByteString.copyFromUtf8(text);
  }

  static ErrorDetail.Builder detail(
      ErrorReason reason, io.kindred.v1.WriteOutcome outcome, boolean safe) {
    return ErrorDetail.newBuilder().setReason(reason).setWriteOutcome(outcome).setSafeToRetry(safe);
  }

  static StatusRuntimeException failure(io.grpc.Status.Code code, ErrorDetail.Builder detail) {
    return StatusProto.toStatusRuntimeException(
        Status.newBuilder()
            .setCode(code.value())
            .setMessage("scripted")
            .addDetails(Any.pack(detail.build()))
            .build());
  }

  private final class Topology extends TopologyServiceImplBase {
    @Override
    public void getTopology(
        GetTopologyRequest request, StreamObserver<GetTopologyResponse> observer) {
      GetTopologyResponse.Builder response =
          GetTopologyResponse.newBuilder().setRegionStatus(region);
      if (!region.getRegion().isEmpty()) {
        for (String name : List.of("us", "eu", "us")) {
          response.getTopologyBuilder().addNodesBuilder().setDatacenter(name);
        }
      }
      succeed(observer, response.build());
    }

    @Override
    public void getPlacement(
        GetPlacementRequest request, StreamObserver<GetPlacementResponse> observer) {
      placementRequests.incrementAndGet();
      if (placement == null) {
        observer.onError(io.grpc.Status.UNIMPLEMENTED.asRuntimeException());
      } else {
        succeed(observer, placement);
      }
    }
  }

  private final class Deletions extends OperationServiceImplBase {
    @Override
    public void startDelete(
        StartDeleteRequest request, StreamObserver<StartDeleteResponse> observer) {
      rangeDeletions.add(request);
      LongRunning.Builder done = LongRunning.newBuilder().setState(LongRunning.State.STATE_DONE);
      succeed(observer, StartDeleteResponse.newBuilder().setOperation(done).build());
    }
  }

  private final class Watches extends WatchServiceImplBase {
    @Override
    public void watch(WatchRequest request, StreamObserver<WatchResponse> observer) {
      watches.add(request);
      onWatch.accept(request, observer);
    }
  }

  /** Leaves probes unimplemented, which counts as a response, unless the node ignores them. */
  private final class Probes extends HandlerRegistry {
    @Override
    public ServerMethodDefinition<?, ?> lookupMethod(String method, String authority) {
      return ignoresProbes
          ? ServerMethodDefinition.create(
              ProbeServiceGrpc.getProbeMethod(), (call, metadata) -> new ServerCall.Listener<>() {})
          : null;
    }
  }

  private final class Headers implements ServerInterceptor {
    @Override
    public <Q, R> ServerCall.Listener<Q> interceptCall(
        ServerCall<Q, R> call, Metadata metadata, ServerCallHandler<Q, R> next) {
      headers.add(metadata);
      return next.startCall(call, metadata);
    }
  }
}
