package io.kindred.client;

import com.google.protobuf.Descriptors.FieldDescriptor;
import com.google.protobuf.Message;
import io.grpc.Status;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;

/**
 * Keeps a client's default levels out of requests to linearizable buckets, which reject them. The
 * client learns that a bucket is linearizable from the first rejection, and then resends the
 * request without the levels. Other buckets therefore need no lookup.
 */
final class DefaultLevels {

  /** The fields of the read and write options that a linearizable bucket fixes. */
  private static final List<String> FIELDS =
      List.of("consistency", "replicas", "fallback", "durability", "handoff");

  /** Entries expire, because a bucket can be deleted and created again with another policy. */
  private static final long REMEMBER_NANOS = TimeUnit.SECONDS.toNanos(10);

  private final Map<String, Long> rejectedNanos = new ConcurrentHashMap<>();

  boolean isLinearizable(String bucket) {
    Long rejected = rejectedNanos.get(bucket);
    return rejected != null && System.nanoTime() - rejected < REMEMBER_NANOS;
  }

  /** Returns true, and remembers the bucket, if it rejected a level because it is linearizable. */
  boolean learn(String bucket, AttemptFailure failure) {
    String field = failure.detail().map(ErrorDetail::field).orElse("");
    boolean rejected =
        failure.code() == Status.Code.INVALID_ARGUMENT
            && FIELDS.stream().anyMatch(name -> field.endsWith("options." + name))
            && failure.message().toLowerCase(Locale.ROOT).contains("linearizable");
    if (rejected) {
      rejectedNanos.put(bucket, System.nanoTime());
    }
    return rejected;
  }

  /** Removes the levels from a request or a mutation. */
  @SuppressWarnings("unchecked") // A message's builder builds the same type of message.
  static <Q> Q removeFrom(Q request) {
    Message message = (Message) request;
    Message.Builder copy = message.toBuilder();
    boolean isOptions =
        message instanceof io.kindred.v1.ReadOptions
            || message instanceof io.kindred.v1.WriteOptions;
    for (Map.Entry<FieldDescriptor, Object> field : message.getAllFields().entrySet()) {
      if (isOptions && FIELDS.contains(field.getKey().getName())) {
        copy.clearField(field.getKey());
      } else if (field.getValue() instanceof Message nested) {
        copy.setField(field.getKey(), removeFrom(nested));
      }
    }
    return (Q) copy.build();
  }
}
