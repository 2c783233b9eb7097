package io.kindred.client;

import io.grpc.Status;
import io.kindred.v1.DeleteRequest;
import io.kindred.v1.GetHistoryRequest;
import io.kindred.v1.GetResponse;
import io.kindred.v1.HistoryServiceGrpc;
import io.kindred.v1.KeyValueServiceGrpc;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/** The calls of {@link KindredAsyncClient} that return or restore what a key held. */
abstract class AsyncEarlierStates {

  abstract Engine engine();

  abstract ReadOptions defaultRead();

  abstract WriteOptions defaultWrite();

  /**
   * Stores a value, and returns the state that it replaces.
   *
   * @param key the key
   * @param value the value to store
   * @param options the causality, expiration and write options
   * @return the result of the put, and the previous state
   */
  public CompletableFuture<Returned<WriteResult, GetResult>> getAndPut(
      Key key, Value value, PutOptions options) {
    WriteOptions write = options.write().orElse(defaultWrite()).identified();
    return engine()
        .write(
            KeyValueServiceGrpc.getPutMethod(),
            Requests.put(key, value, options, write).toBuilder().setReturnPrevious(true).build(),
            Requests::asRetry,
            key,
            engine().newWrite(key, write),
            response ->
                new Returned<>(
                    Responses.put(response),
                    state(response.hasPrevious(), response.getPrevious())));
  }

  /**
   * Deletes a key, and reports what the delete found.
   *
   * @param key the key
   * @param options the causality and write options
   * @param flags whether to return the previous state, and whether to erase the history
   * @return the result
   */
  public CompletableFuture<DeleteResult> remove(
      Key key, DeleteOptions options, DeleteFlag... flags) {
    WriteOptions write = options.write().orElse(defaultWrite()).identified();
    DeleteRequest.Builder request = Requests.delete(key, options, write).toBuilder();
    for (DeleteFlag flag : flags) {
      if (flag == DeleteFlag.PURGE) {
        request.setPurge(true);
      } else {
        request.setReturnPrevious(true);
      }
    }
    return engine()
        .write(
            KeyValueServiceGrpc.getDeleteMethod(),
            request.build(),
            Requests::asRetry,
            key,
            engine().newWrite(key, write),
            response ->
                new DeleteResult(
                    Responses.delete(response),
                    response.hasExisted() ? Optional.of(response.getExisted()) : Optional.empty(),
                    request.getReturnPrevious()
                        ? Optional.of(state(response.hasPrevious(), response.getPrevious()))
                        : Optional.empty()));
  }

  /**
   * Changes a key's expiration, and returns its state.
   *
   * @param key the key
   * @param expiry a TTL, an absolute time, or {@link Expiry#never()}
   * @param options the context and write options
   * @return the result of the touch, and the state after it
   */
  public CompletableFuture<Returned<TouchResult, GetResult>> getAndTouch(
      Key key, Expiry expiry, TouchOptions options) {
    WriteOptions write = options.write().orElse(defaultWrite()).identified();
    return engine()
        .write(
            KeyValueServiceGrpc.getTouchMethod(),
            Requests.touch(key, expiry, options, write).toBuilder().setReturnValue(true).build(),
            Requests::asRetry,
            key,
            engine().newWrite(key, write),
            response ->
                new Returned<>(
                    Responses.touch(response),
                    state(response.hasCurrent(), response.getCurrent())));
  }

  private static GetResult state(boolean isPresent, GetResponse state) {
    if (!isPresent) {
      throw AppliedException.of(
          "the node can't return the key's state: upgrade the cluster",
          Status.Code.UNIMPLEMENTED,
          null);
    }
    if (Responses.typeMismatch(state).isPresent()) {
      throw AppliedException.of(
          "the key's state is a CRDT, which this call can't return",
          Status.Code.FAILED_PRECONDITION,
          null);
    }
    return Responses.get(state);
  }

  /**
   * Returns who changed a key, when, and to what. The bucket must keep a {@linkplain
   * BucketSettings#withHistory history}.
   *
   * @param key the key
   * @param limit the maximum number of entries, or 0 for all
   * @return the newest entries
   */
  public CompletableFuture<History<Value>> history(Key key, int limit) {
    if (limit < 0) {
      throw new IllegalArgumentException("limit must not be negative, got " + limit);
    }
    return readHistory(key, GetHistoryRequest.newBuilder().setLimit(limit));
  }

  /**
   * Returns the entries that made up a key's state at an earlier point.
   *
   * @param key the key
   * @param point the point
   * @return no entries if the key didn't exist yet, and several if it had siblings
   */
  public CompletableFuture<History<Value>> historyAt(Key key, Point point) {
    return readHistory(key, GetHistoryRequest.newBuilder().setAt(point.toMessage()));
  }

  private CompletableFuture<History<Value>> readHistory(
      Key key, GetHistoryRequest.Builder request) {
    request.setKey(Requests.key(key)).setOptions(Requests.strength(defaultRead()));
    return engine()
        .read(
            HistoryServiceGrpc.getGetHistoryMethod(),
            request.build(),
            key,
            defaultRead(),
            History::of);
  }

  /**
   * Restores an earlier state of a key. The revert is a new write, and never replaces a change that
   * it hasn't read.
   *
   * @param key the key
   * @param options the point to restore, or {@link RevertOptions#DEFAULT} to undo the latest write
   * @return RESTORED, DELETED or UNCHANGED
   */
  public CompletableFuture<RevertOutcome> revert(Key key, RevertOptions options) {
    WriteOptions write = options.write(defaultWrite());
    return engine()
        .write(
            HistoryServiceGrpc.getRevertMethod(),
            options.forKey().setKey(Requests.key(key)).setOptions(Requests.write(write)).build(),
            request ->
                request.toBuilder()
                    .setOptions(request.getOptions().toBuilder().setRetry(true))
                    .build(),
            key,
            engine().newWrite(key, write),
            response -> RevertOutcome.of(response.getOutcome()));
  }
}
