package io.kindred.client;

import io.grpc.Status;
import io.kindred.v1.DeleteRequest;
import io.kindred.v1.GetResponse;
import io.kindred.v1.KeyValueServiceGrpc;
import io.kindred.v1.PutRequest;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;

/** Writes that are applied only if a condition holds. They require a linearizable bucket. */
public final class AsyncConditionalWrites {

  /** The write options that linearizable buckets require, regardless of the client's defaults. */
  static final WriteOptions EXACT =
      WriteOptions.builder()
          .consistency(Consistency.LINEARIZABLE)
          .handoff(Handoff.STRICT)
          .durability(Durability.SYNC_QUORUM)
          .build();

  private static final int REVISION_BITS = 53;

  private final Engine engine;
  private final Condition condition;
  private final boolean returnCurrent;
  private final PutOptions options;

  AsyncConditionalWrites(Engine engine, Condition condition) {
    this(engine, condition, false, PutOptions.DEFAULT.withWrite(EXACT));
  }

  private AsyncConditionalWrites(
      Engine engine, Condition condition, boolean returnCurrent, PutOptions options) {
    this.engine = engine;
    this.condition = condition;
    this.returnCurrent = returnCurrent;
    this.options = options;
  }

  /**
   * Includes the key's current state in the result if the condition is false.
   *
   * @return a copy of this object with the new setting
   */
  public AsyncConditionalWrites returningCurrent() {
    return new AsyncConditionalWrites(engine, condition, true, options);
  }

  /**
   * Sets the expiration of the value that a put stores.
   *
   * @param time a TTL, an absolute time, or {@link Expiry#keep()} to keep the current expiration
   * @return a copy of this object with the new setting
   */
  public AsyncConditionalWrites expiring(Expiry time) {
    return new AsyncConditionalWrites(engine, condition, returnCurrent, options.withExpiry(time));
  }

  /**
   * Sets the request ID, so that you can safely retry the write after your program restarts.
   *
   * <p>An earlier call may have used the ID, so a failure has the outcome {@link
   * WriteOutcome#UNKNOWN} unless it is final for every attempt, as an invalid argument is.
   *
   * @param id an ID that is unique to this write and the same for all of its retries
   * @return a copy of this object with the new setting
   */
  public AsyncConditionalWrites named(RequestId id) {
    WriteOptions write = EXACT.toBuilder().requestId(id).build();
    return new AsyncConditionalWrites(engine, condition, returnCurrent, options.withWrite(write));
  }

  /**
   * Stores a value if the condition is true.
   *
   * @param key the key
   * @param value the value to store
   * @return whether the value was stored, and the key's revision
   */
  public CompletableFuture<ConditionalResult> put(Key key, Value value) {
    return put(key, value, Optional.empty());
  }

  /** With a waiter ID, the put takes a place in the queue of a lock. */
  CompletableFuture<ConditionalResult> put(Key key, Value value, Optional<String> waiterId) {
    if (hasImpossibleRevision()) {
      return rejectRevision();
    }
    WriteOptions write = options.write().orElseThrow().identified();
    Attempts attempts = engine.newWrite(key, write);
    PutRequest.Builder request =
        Requests.put(key, value, options, write).toBuilder()
            .setCondition(Requests.condition(condition))
            .setReturnCurrent(returnCurrent);
    waiterId.ifPresent(request::setWaiterId);
    return engine.write(
        KeyValueServiceGrpc.getPutMethod(),
        request.build(),
        Requests::asRetry,
        key,
        attempts,
        response ->
            Responses.conditional(
                response.getApplied(),
                Responses.put(response),
                current(response.hasCurrent(), response.getCurrent()),
                outcome(attempts)));
  }

  /**
   * Deletes a key if the condition is true.
   *
   * @param key the key
   * @return whether the key was deleted, and the key's revision
   */
  public CompletableFuture<ConditionalResult> delete(Key key) {
    if (hasImpossibleRevision()) {
      return rejectRevision();
    }
    WriteOptions write = options.write().orElseThrow().identified();
    Attempts attempts = engine.newWrite(key, write);
    DeleteRequest request =
        Requests.delete(key, DeleteOptions.DEFAULT, write).toBuilder()
            .setCondition(Requests.condition(condition))
            .setReturnCurrent(returnCurrent)
            .build();
    return engine.write(
        KeyValueServiceGrpc.getDeleteMethod(),
        request,
        Requests::asRetry,
        key,
        attempts,
        response ->
            Responses.conditional(
                response.getApplied(),
                Responses.delete(response),
                current(response.hasCurrent(), response.getCurrent()),
                outcome(attempts)));
  }

  private boolean hasImpossibleRevision() {
    return condition instanceof Condition.Revision given && given.revision() >>> REVISION_BITS != 0;
  }

  private static CompletableFuture<ConditionalResult> rejectRevision() {
    return CompletableFuture.failedFuture(
        new KindredException(
            "no key can have this revision: pass that of an earlier result",
            Status.Code.INVALID_ARGUMENT,
            WriteOutcome.NOT_APPLIED));
  }

  private static Optional<GetResponse> current(boolean present, GetResponse current) {
    return present ? Optional.of(current) : Optional.empty();
  }

  /**
   * Returns the outcome of a write whose condition was false. The outcome is never unknown for a
   * revision condition, because the server can tell whether an earlier attempt was applied.
   */
  private WriteOutcome outcome(Attempts attempts) {
    return attempts.maybeApplied() && !(condition instanceof Condition.Revision)
        ? WriteOutcome.UNKNOWN
        : WriteOutcome.NOT_APPLIED;
  }
}
