package io.kindred.client;

import com.google.protobuf.ByteString;
import com.google.protobuf.Empty;
import com.google.protobuf.UnknownFieldSet;
import io.grpc.MethodDescriptor;
import io.grpc.Status;
import io.grpc.protobuf.ProtoUtils;
import io.kindred.v1.Bucket;
import io.kindred.v1.BucketServiceGrpc;
import io.kindred.v1.GetBucketRequest;
import io.kindred.v1.GetBucketResponse;
import java.time.Duration;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;
import java.util.function.Supplier;
import java.util.function.UnaryOperator;

/** Creates a bucket unless it exists, while other processes may be doing the same. */
final class BucketCreation {

  /**
   * The protocol module omits the cluster administration API, so this class encodes the two fields
   * of CreateBucketRequest itself.
   */
  private static final MethodDescriptor<Empty, Empty> CREATE =
      MethodDescriptor.newBuilder(
              ProtoUtils.marshaller(Empty.getDefaultInstance()),
              ProtoUtils.marshaller(Empty.getDefaultInstance()))
          .setType(MethodDescriptor.MethodType.UNARY)
          .setFullMethodName("kindred.v1.ClusterService/CreateBucket")
          .build();

  /** How long to keep trying while other changes to the cluster map are decided first. */
  private static final Duration RACE_TIMEOUT = Duration.ofSeconds(30);

  /**
   * A node uses FAILED_PRECONDITION both for a lost race and for permanent problems, so the client
   * accepts only this many.
   */
  private static final int REJECTIONS_MAX = 8;

  private final Engine engine;
  private final String name;
  private final BucketSettings settings;
  private final GetBucketRequest lookup;
  private final long deadlineNanos = System.nanoTime() + RACE_TIMEOUT.toNanos();
  private int rejections;

  BucketCreation(Engine engine, String name, BucketSettings settings) {
    if (name.isEmpty()) {
      throw new IllegalArgumentException("the bucket name must not be empty");
    }
    this.engine = engine;
    this.name = name;
    this.settings = settings;
    this.lookup = GetBucketRequest.newBuilder().setName(name).build();
  }

  /** Returns true if the server confirmed that this call created the bucket. */
  boolean run() {
    boolean created = false;
    WriteOutcome outcome = WriteOutcome.NOT_APPLIED;
    for (int round = 0; !created && !exists(); round++) {
      try {
        Blocking.call(this::create);
        created = true;
      } catch (KindredException e) {
        if (e.outcome() == WriteOutcome.UNKNOWN) {
          outcome = WriteOutcome.UNKNOWN;
        }
        if (!shouldRetry(e) || isLate()) {
          throw outcome == WriteOutcome.UNKNOWN && e.outcome() != outcome ? uncertain(e) : e;
        }
        Blocking.pause(round, outcome);
      }
    }
    engine.pool().all().forEach(this::awaitAt);
    return created;
  }

  /** Returns false if the bucket is missing, and throws if it has other settings. */
  private boolean exists() {
    Optional<Bucket> bucket =
        find(
            () ->
                engine.read(
                    BucketServiceGrpc.getGetBucketMethod(),
                    lookup,
                    Optional.empty(),
                    Function.identity()));
    List<String> differences = bucket.map(settings::differences).orElse(List.of());
    if (!differences.isEmpty()) {
      throw new KindredException(
          "bucket "
              + name
              + " already exists, but "
              + String.join(", and ", differences)
              + ": use another name, or change the bucket with `kindred bucket update`",
          Status.Code.FAILED_PRECONDITION,
          WriteOutcome.NOT_APPLIED);
    }
    return bucket.isPresent();
  }

  private CompletableFuture<Empty> create() {
    UnknownFieldSet.Builder fields = UnknownFieldSet.newBuilder().mergeField(1, text(name));
    settings
        .asMap()
        .forEach(
            (setting, value) -> {
              UnknownFieldSet entry =
                  UnknownFieldSet.newBuilder()
                      .mergeField(1, text(setting))
                      .mergeField(2, text(value))
                      .build();
              fields.mergeField(2, field(entry.toByteString()));
            });
    Empty request = Empty.newBuilder().setUnknownFields(fields.build()).build();
    return new UnaryOperation<>(
            engine,
            CREATE,
            request,
            UnaryOperator.identity(),
            Optional.empty(),
            engine.newSingleWrite(),
            Function.<Empty>identity())
        .start();
  }

  /** A node returns ABORTED if a vote fails because proposals compete or nodes stall. */
  private boolean shouldRetry(KindredException error) {
    return switch (error.code()) {
      case ABORTED, UNAVAILABLE, DEADLINE_EXCEEDED -> true;
      case FAILED_PRECONDITION -> ++rejections < REJECTIONS_MAX;
      default -> false;
    };
  }

  private static KindredException uncertain(KindredException error) {
    KindredException result =
        new KindredException(
            "an earlier attempt may have created the bucket, and the last one failed: "
                + error.getMessage(),
            error.code(),
            WriteOutcome.UNKNOWN);
    result.addSuppressed(error);
    return result;
  }

  /** Waits until a node has the bucket. A node that is down gets the bucket when it returns. */
  private void awaitAt(Endpoint node) {
    for (int round = 0; node.isUsable(System.nanoTime()); round++) {
      try {
        if (find(() -> engine.readFrom(node, BucketServiceGrpc.getGetBucketMethod(), lookup))
            .isPresent()) {
          return;
        }
      } catch (KindredException e) {
        if (e.code() == Status.Code.UNAVAILABLE || e.code() == Status.Code.DEADLINE_EXCEEDED) {
          return;
        }
        throw e;
      }
      if (isLate()) {
        throw new KindredException(
            "bucket " + name + " exists, but " + node + " doesn't have it yet: check that node",
            Status.Code.DEADLINE_EXCEEDED,
            WriteOutcome.NONE);
      }
      Blocking.pause(round, WriteOutcome.NONE);
    }
  }

  private static Optional<Bucket> find(Supplier<CompletableFuture<GetBucketResponse>> call) {
    try {
      return Optional.of(Blocking.call(call).getBucket());
    } catch (KindredException e) {
      if (e.reason() == ErrorReason.BUCKET_UNKNOWN) {
        return Optional.empty();
      }
      throw e;
    }
  }

  private boolean isLate() {
    return System.nanoTime() - deadlineNanos >= 0;
  }

  private static UnknownFieldSet.Field text(String value) {
    return field(ByteString.copyFromUtf8(value));
  }

  private static UnknownFieldSet.Field field(ByteString value) {
    return UnknownFieldSet.Field.newBuilder().addLengthDelimited(value).build();
  }
}
