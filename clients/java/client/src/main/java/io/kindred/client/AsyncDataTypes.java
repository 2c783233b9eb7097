package io.kindred.client;

import io.kindred.v1.Change;
import io.kindred.v1.GetResponse;
import io.kindred.v1.KeyValueServiceGrpc;
import io.kindred.v1.MergedValue;
import io.kindred.v1.UpdateRequest;
import io.kindred.v1.UpdateResponse;
import java.util.concurrent.CompletableFuture;
import java.util.function.Function;

/**
 * Provides access to the CRDT stored in a key or in one field of a key. Each method returns a
 * handle for one data type. The CRDT is created by the first change. Changes don't require a prior
 * read and never create siblings.
 */
public final class AsyncDataTypes {

  static final Function<MergedValue, Long> COUNT = MergedValue::getCount;

  private final Engine engine;
  private final Key key;
  private final DataTypeOptions options;
  private final ReadOptions read;
  private final WriteOptions write;

  AsyncDataTypes(
      Engine engine, Key key, DataTypeOptions options, ReadOptions read, WriteOptions write) {
    this.engine = engine;
    this.key = key;
    this.options = options;
    // With omitData, the server returns an empty CRDT, so a counter would read as 0.
    this.read = options.read().orElse(read).toBuilder().omitData(false).build();
    this.write = options.write().orElse(write).anonymous();
  }

  /**
   * Returns a counter.
   *
   * @return the counter; reuse it, because it batches concurrent additions
   */
  public AsyncCounter counter() {
    return new AsyncCounter(
        this, sum -> change(Change.newBuilder().setCount(sum), COUNT), cancelled -> {});
  }

  /**
   * Returns a counter that applies each addition exactly once, even if the client retries it. The
   * bucket must have {@code conflict_policy: linearizable}.
   *
   * <p>If an addition fails with {@link WriteOutcome#UNKNOWN} or {@link WriteOutcome#NOT_APPLIED},
   * the next successful addition ensures that the failed one is not counted. However, after a
   * {@link ErrorReason#WRITER_EXPIRED} error, earlier additions with an unknown outcome may remain
   * in the total.
   *
   * <p>If an addition fails with {@link WriteOutcome#NONE}, it was counted, but the new value could
   * not be read.
   *
   * @return the counter; reuse it, because the server keeps state for each instance
   */
  public AsyncCounter exactCounter() {
    RunningTotals totals = new RunningTotals(this);
    return new AsyncCounter(this, totals::add, totals::undo);
  }

  /**
   * Returns a set of strings.
   *
   * @return the set
   */
  public AsyncSharedSet set() {
    return new AsyncSharedSet(this);
  }

  /**
   * Returns a boolean flag.
   *
   * @return the flag
   */
  public AsyncFlag flag() {
    return new AsyncFlag(this);
  }

  /**
   * Returns a last-write-wins register.
   *
   * @return the register
   */
  public AsyncRegister register() {
    return new AsyncRegister(this);
  }

  /**
   * Returns a max register, which keeps the largest number written to it.
   *
   * @return the max register
   */
  public AsyncExtremum maximum() {
    return new AsyncExtremum(this, AsyncExtremum.Kind.MAXIMUM);
  }

  /**
   * Returns a min register, which keeps the smallest number written to it.
   *
   * @return the min register
   */
  public AsyncExtremum minimum() {
    return new AsyncExtremum(this, AsyncExtremum.Kind.MINIMUM);
  }

  Engine engine() {
    return engine;
  }

  /** Applies a change and returns the field's new value. */
  <T> CompletableFuture<T> change(Change.Builder change, Function<MergedValue, T> extract) {
    return resultOf(update(change), extract);
  }

  /** Adds to a counter with the caller's request ID. */
  CompletableFuture<Long> addOnce(long amount, RequestId id) {
    WriteOptions identified = write.toBuilder().requestId(id).build();
    return resultOf(update(Change.newBuilder().setCount(amount), identified), COUNT);
  }

  private <T> CompletableFuture<T> resultOf(
      CompletableFuture<UpdateResponse> updated, Function<MergedValue, T> extract) {
    CompletableFuture<T> result = new CompletableFuture<>();
    updated.whenComplete(
        (response, error) -> {
          if (error != null) {
            result.completeExceptionally(error);
          } else {
            pass(valueAfter(response, extract), result);
          }
        });
    cancelWith(result, updated);
    return result;
  }

  CompletableFuture<UpdateResponse> update(Change.Builder change) {
    return update(change, write.identified());
  }

  private CompletableFuture<UpdateResponse> update(Change.Builder change, WriteOptions identified) {
    UpdateRequest request =
        Requests.update(key, change.addAllPath(options.path()), options.ttl(), identified);
    return engine.write(
        KeyValueServiceGrpc.getUpdateMethod(),
        request,
        Requests::asRetry,
        key,
        engine.newWrite(key, identified),
        response -> {
          engine.observe(key, response.getReport().getTopologyEpoch());
          return response;
        });
  }

  /** Returns the field's value after a change. */
  <T> CompletableFuture<T> valueAfter(UpdateResponse response, Function<MergedValue, T> extract) {
    if (response.hasValue()) {
      return CompletableFuture.completedFuture(extract.apply(field(response.getValue())));
    }
    // The value is too large for the update response, so read it separately.
    CausalContext context = CausalContext.of(response.getContext());
    return read(read.toBuilder().minContext(context).build(), extract);
  }

  <T> CompletableFuture<T> read(Function<MergedValue, T> extract) {
    return read(read, extract);
  }

  CompletableFuture<CounterState> readCounter() {
    return get(
        read,
        response ->
            new CounterState(
                field(Responses.merged(response)).getCount(),
                response.getVersionsList().stream()
                    .findFirst()
                    .filter(version -> version.hasExpireTime())
                    .map(version -> Responses.instant(version.getExpireTime()))));
  }

  private <T> CompletableFuture<T> read(ReadOptions how, Function<MergedValue, T> extract) {
    return get(how, response -> extract.apply(field(Responses.merged(response))));
  }

  private <T> CompletableFuture<T> get(ReadOptions how, Function<GetResponse, T> decode) {
    return engine.read(
        KeyValueServiceGrpc.getGetMethod(),
        Requests.get(key, how),
        key,
        how,
        response -> {
          engine.observe(key, response.getReport().getTopologyEpoch());
          return decode.apply(response);
        });
  }

  private MergedValue field(MergedValue value) {
    MergedValue field = value;
    for (String name : options.path()) {
      field = field.getFieldsOrDefault(name, MergedValue.getDefaultInstance());
    }
    return field;
  }

  private static <T> void pass(CompletableFuture<T> from, CompletableFuture<T> to) {
    from.whenComplete(
        (value, error) -> {
          if (error == null) {
            to.complete(value);
          } else {
            to.completeExceptionally(error);
          }
        });
    cancelWith(to, from);
  }

  private static void cancelWith(CompletableFuture<?> result, CompletableFuture<?> call) {
    result.whenComplete(
        (value, error) -> {
          if (result.isCancelled()) {
            call.cancel(true);
          }
        });
  }
}
