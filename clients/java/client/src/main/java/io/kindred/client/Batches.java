package io.kindred.client;

import io.kindred.v1.BatchGetRequest;
import io.kindred.v1.BatchGetResponse;
import io.kindred.v1.BatchWriteRequest;
import io.kindred.v1.BatchWriteResponse;
import io.kindred.v1.KeyValueServiceGrpc;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;

/** Builds the requests of batch reads and batch writes, and starts them. */
final class Batches {

  private Batches() {}

  static CompletableFuture<Void> get(
      Engine engine,
      List<Key> keys,
      ReadOptions options,
      Consumer<? super BatchItem<GetResult>> onItem) {
    List<Attempts> items = keys.stream().map(key -> engine.newRead(key, options)).toList();
    List<io.kindred.v1.Key> names = keys.stream().map(Requests::key).toList();
    io.kindred.v1.ReadOptions read = Requests.read(options);
    BatchOperation.Kind<BatchGetRequest, BatchGetResponse, GetResult> kind =
        new BatchOperation.Kind<>(
            KeyValueServiceGrpc.getBatchGetMethod(),
            open ->
                BatchGetRequest.newBuilder()
                    .addAllKeys(open.stream().map(names::get).toList())
                    // The keys share one set of options. Linearizable keys reject the default
                    // levels until they are the only ones left.
                    .setOptions(
                        open.stream().map(items::get).allMatch(Attempts::omitsLevels)
                            ? DefaultLevels.removeFrom(read)
                            : read)
                    .build(),
            BatchGetResponse::getIndex,
            item ->
                item.hasStatus()
                    ? Optional.of(item.getStatus())
                    : Responses.typeMismatch(item.getResult()),
            item -> Responses.get(item.getResult()));
    return new BatchOperation<>(engine, kind, engine.newRead(), items, onItem).start();
  }

  static CompletableFuture<Void> write(
      Engine engine,
      List<Mutation> mutations,
      WriteOptions options,
      Consumer<? super BatchItem<WriteResult>> onItem) {
    // Give each item an explicit request ID, the same one that the server would derive from the
    // batch ID and the item's position. A retry resends only the pending items, so their positions
    // change. Explicit IDs ensure that each item is still applied only once.
    WriteOptions batch = options.identified();
    RequestId batchId = batch.requestId().orElseThrow();
    List<io.kindred.v1.Mutation> messages = new ArrayList<>();
    List<Attempts> items = new ArrayList<>();
    for (Mutation mutation : mutations) {
      WriteOptions write = mutation.write().orElse(batch.anonymous());
      RequestId id = write.requestId().orElse(batchId.ofItem(items.size()));
      boolean generated = write.requestId().isEmpty() && batch.isGenerated();
      WriteOptions.Builder named = write.toBuilder();
      WriteOptions identified = (generated ? named.generated(id) : named.requestId(id)).build();
      messages.add(message(mutation, identified));
      items.add(engine.newWrite(mutation.key(), identified));
    }
    BatchOperation.Kind<BatchWriteRequest, BatchWriteResponse, WriteResult> kind =
        new BatchOperation.Kind<>(
            KeyValueServiceGrpc.getBatchWriteMethod(),
            open ->
                BatchWriteRequest.newBuilder()
                    .addAllMutations(
                        open.stream().map(i -> nextAttempt(messages.get(i), items.get(i))).toList())
                    .build(),
            BatchWriteResponse::getIndex,
            item -> item.hasStatus() ? Optional.of(item.getStatus()) : Optional.empty(),
            item ->
                item.hasPut() ? Responses.put(item.getPut()) : Responses.delete(item.getDelete()));
    Attempts whole = engine.newWrite(batchId).resent(items.stream().anyMatch(Attempts::isResent));
    return new BatchOperation<>(engine, kind, whole, items, onItem).start();
  }

  private static io.kindred.v1.Mutation nextAttempt(
      io.kindred.v1.Mutation message, Attempts attempts) {
    return attempts.applicable(attempts.maybeApplied() ? Requests.asRetry(message) : message);
  }

  private static io.kindred.v1.Mutation message(Mutation mutation, WriteOptions write) {
    io.kindred.v1.Mutation.Builder message = io.kindred.v1.Mutation.newBuilder();
    if (mutation instanceof Mutation.Put put) {
      return message.setPut(Requests.put(put.key(), put.value(), put.options(), write)).build();
    }
    Mutation.Delete delete = (Mutation.Delete) mutation;
    return message.setDelete(Requests.delete(delete.key(), delete.options(), write)).build();
  }
}
