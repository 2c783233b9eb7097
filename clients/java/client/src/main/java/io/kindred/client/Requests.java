package io.kindred.client;

import io.kindred.client.Expiry.After;
import io.kindred.client.Expiry.At;
import io.kindred.client.Expiry.Keep;
import io.kindred.v1.Change;
import io.kindred.v1.ConsistencyLevel;
import io.kindred.v1.DeleteRequest;
import io.kindred.v1.GetRequest;
import io.kindred.v1.Mutation;
import io.kindred.v1.PutRequest;
import io.kindred.v1.TouchRequest;
import io.kindred.v1.TransactRequest;
import io.kindred.v1.UpdateRequest;
import java.time.Duration;
import java.time.Instant;
import java.util.Optional;

/** Builds request messages. This is the only class that maps API enums to protocol names. */
final class Requests {

  private Requests() {}

  static GetRequest get(Key key, ReadOptions options) {
    return GetRequest.newBuilder().setKey(key(key)).setOptions(read(options)).build();
  }

  static PutRequest put(Key key, Value value, PutOptions options, WriteOptions write) {
    PutRequest.Builder request =
        PutRequest.newBuilder().setKey(key(key)).setValue(value(value)).setOptions(write(write));
    if (options.causality().orElse(null) instanceof CausalContext context) {
      request.setContext(context.toByteString());
    } else if (options.causality().orElse(null) instanceof BlindWrite mode) {
      request.setBlind(blind(mode));
    }
    Expiry expiry = options.expiry().orElse(null);
    if (expiry instanceof After after) {
      request.setTtl(duration(after.ttl()));
    } else if (expiry instanceof At at) {
      request.setExpireTime(timestamp(at.time()));
    } else if (expiry instanceof Keep) {
      request.setKeepExpiry(true);
    }
    return request.build();
  }

  static DeleteRequest delete(Key key, DeleteOptions options, WriteOptions write) {
    DeleteRequest.Builder request =
        DeleteRequest.newBuilder().setKey(key(key)).setOptions(write(write));
    if (options.causality().orElse(null) instanceof CausalContext context) {
      request.setContext(context.toByteString());
    } else if (options.causality().orElse(null) instanceof BlindWrite mode) {
      request.setBlind(blind(mode));
    }
    return request.build();
  }

  static TouchRequest touch(Key key, Expiry expiry, TouchOptions options, WriteOptions write) {
    TouchRequest.Builder request =
        TouchRequest.newBuilder().setKey(key(key)).setOptions(write(write));
    if (expiry instanceof After after) {
      request.setTtl(duration(after.ttl()));
    } else if (expiry instanceof At at) {
      request.setExpireTime(timestamp(at.time()));
    } else if (expiry instanceof Keep) {
      throw new IllegalArgumentException("Expiry.Keep is not valid for a touch");
    } else {
      request.setNever(true);
    }
    options.context().ifPresent(context -> request.setContext(context.toByteString()));
    return request.build();
  }

  static UpdateRequest update(
      Key key, Change.Builder change, Optional<Duration> ttl, WriteOptions write) {
    UpdateRequest.Builder request =
        UpdateRequest.newBuilder().setKey(key(key)).addChanges(change).setOptions(write(write));
    ttl.ifPresent(time -> request.setTtl(duration(time)));
    return request.build();
  }

  /**
   * Marks a put as a retry of an attempt that may have been applied. Without this flag, a node that
   * has forgotten the earlier attempt would treat the put as a new write.
   */
  static PutRequest asRetry(PutRequest request) {
    PutRequest.Builder asRetry = request.toBuilder();
    asRetry.getOptionsBuilder().setRetry(true);
    return asRetry.build();
  }

  static DeleteRequest asRetry(DeleteRequest request) {
    DeleteRequest.Builder asRetry = request.toBuilder();
    asRetry.getOptionsBuilder().setRetry(true);
    return asRetry.build();
  }

  static TouchRequest asRetry(TouchRequest request) {
    TouchRequest.Builder asRetry = request.toBuilder();
    asRetry.getOptionsBuilder().setRetry(true);
    return asRetry.build();
  }

  static UpdateRequest asRetry(UpdateRequest request) {
    UpdateRequest.Builder asRetry = request.toBuilder();
    asRetry.getOptionsBuilder().setRetry(true);
    return asRetry.build();
  }

  static TransactRequest asRetry(TransactRequest request) {
    TransactRequest.Builder asRetry = request.toBuilder();
    asRetry.getOptionsBuilder().setRetry(true);
    return asRetry.build();
  }

  static Mutation asRetry(Mutation mutation) {
    return mutation.hasPut()
        ? Mutation.newBuilder().setPut(asRetry(mutation.getPut())).build()
        : Mutation.newBuilder().setDelete(asRetry(mutation.getDelete())).build();
  }

  static io.kindred.v1.Condition condition(Condition condition) {
    io.kindred.v1.Condition.Builder message = io.kindred.v1.Condition.newBuilder();
    if (condition instanceof Condition.Absent) {
      return message.setAbsent(true).build();
    }
    if (condition instanceof Condition.Present) {
      return message.setPresent(true).build();
    }
    if (condition instanceof Condition.Revision revision) {
      return message.setRevision(revision.revision()).build();
    }
    return message.setData(((Condition.Data) condition).data().toByteString()).build();
  }

  static io.kindred.v1.Key key(Key key) {
    Place place = key.place();
    io.kindred.v1.Key.Builder message = io.kindred.v1.Key.newBuilder().setBucket(place.bucket());
    return place.hasGroup()
        ? message.setGroup(place.group()).setGroupKey(key.key().toByteString()).build()
        : message.setKey(key.key().toByteString()).build();
  }

  static io.kindred.v1.ReadOptions read(ReadOptions options) {
    if (options == ReadOptions.DEFAULT) {
      return io.kindred.v1.ReadOptions.getDefaultInstance();
    }
    io.kindred.v1.ReadOptions.Builder message = strength(options).toBuilder();
    options.minContext().ifPresent(context -> message.setMinContext(context.toByteString()));
    options.onConflict().ifPresent(mode -> message.setOnConflict(conflictMode(mode)));
    message.setOmitData(options.omitData());
    options.fallback().forEach(level -> message.addFallback(level(level)));
    return message.build();
  }

  /** Returns only the consistency settings. The other read options apply only to gets. */
  static io.kindred.v1.ReadOptions strength(ReadOptions options) {
    io.kindred.v1.ReadOptions.Builder message = io.kindred.v1.ReadOptions.newBuilder();
    options.consistency().ifPresent(level -> message.setConsistency(level(level)));
    options.replicas().ifPresent(message::setReplicas);
    return message.build();
  }

  static io.kindred.v1.WriteOptions write(WriteOptions options) {
    io.kindred.v1.WriteOptions.Builder message = io.kindred.v1.WriteOptions.newBuilder();
    options.consistency().ifPresent(level -> message.setConsistency(level(level)));
    options.replicas().ifPresent(message::setReplicas);
    options.handoff().ifPresent(mode -> message.setHandoff(handoff(mode)));
    options.durability().ifPresent(mode -> message.setDurability(durability(mode)));
    options.requestId().ifPresent(id -> message.setRequestId(id.toByteString()));
    if (options.requestId().isPresent()) {
      // If the caller chose the ID, the write may have been sent before. An explicit false spares
      // the server the search for an earlier attempt.
      message.setRetry(!options.isGenerated());
    }
    return message.build();
  }

  static io.kindred.v1.Value value(Value value) {
    return io.kindred.v1.Value.newBuilder()
        .setData(value.data().toByteString())
        .setContentType(value.contentType())
        .putAllMetadata(value.metadata())
        .build();
  }

  static ConsistencyLevel level(Consistency level) {
    return ConsistencyLevel.valueOf("CONSISTENCY_LEVEL_" + level.name());
  }

  private static io.kindred.v1.ConflictMode conflictMode(ConflictMode mode) {
    return io.kindred.v1.ConflictMode.valueOf("CONFLICT_MODE_" + mode.name());
  }

  private static io.kindred.v1.BlindWrite blind(BlindWrite mode) {
    return io.kindred.v1.BlindWrite.valueOf("BLIND_WRITE_" + mode.name());
  }

  private static io.kindred.v1.Handoff handoff(Handoff mode) {
    return io.kindred.v1.Handoff.valueOf("HANDOFF_" + mode.name());
  }

  private static io.kindred.v1.Durability durability(Durability mode) {
    return io.kindred.v1.Durability.valueOf("DURABILITY_" + mode.name());
  }

  static com.google.protobuf.Duration duration(Duration duration) {
    return com.google.protobuf.Duration.newBuilder()
        .setSeconds(duration.getSeconds())
        .setNanos(duration.getNano())
        .build();
  }

  static com.google.protobuf.Timestamp timestamp(Instant instant) {
    return com.google.protobuf.Timestamp.newBuilder()
        .setSeconds(instant.getEpochSecond())
        .setNanos(instant.getNano())
        .build();
  }
}
