package io.kindred.client;

import com.google.protobuf.ByteString;
import io.grpc.CallOptions;
import io.grpc.stub.ClientCalls;
import io.kindred.v1.KeyValueServiceGrpc;
import io.kindred.v1.ScanRequest;
import io.kindred.v1.ScanResponse;
import io.kindred.v1.ScanRow;
import java.util.List;
import java.util.function.Function;

/**
 * Iterates over a range of keys, returning each key once. Keys in a group come in byte order, and
 * other keys in no particular order. A scan is not a snapshot, so it may or may not see concurrent
 * writes.
 *
 * <pre>{@code
 * try (Scan<Key> orders = client.scan(KeyRange.prefix("default", "order/"))) {
 *   for (Key order : orders) {
 *     System.out.println(order);
 *   }
 * }
 * }</pre>
 *
 * <p>The scan reads only as fast as you consume its keys. If a node fails, the scan resumes on
 * another node. It throws a {@link KindredException} if it can't resume within the client's
 * timeout. You don't need to close a scan that you have read to the end. If you iterate over the
 * scan again, it continues from {@link #resumeToken()}.
 *
 * @param <T> {@link Key} or {@link KeyState}
 */
public final class Scan<T> extends ResumedIteration<ScanResponse, T> {

  private final Engine engine;
  private final Function<ScanRow, T> item;
  private ScanRequest request;
  private ScanProgress progress = new ScanProgress(0, 0, 0);
  private boolean done;
  private boolean atLimit;

  /** The limit that was left before the current message. */
  private long limit;

  /** True if the request has the client's default levels. See {@link DefaultLevels}. */
  private boolean inherited;

  private Scan(Engine engine, ScanRequest request, boolean inherited, Function<ScanRow, T> item) {
    this.inherited = inherited;
    this.engine = engine;
    this.request = request;
    this.item = item;
  }

  static Scan<Key> of(Engine engine, KeyRange range, ReadOptions defaults) {
    // Copy only the consistency settings. The client's other default read options apply only to
    // single-key reads.
    ReadOptions.Builder read = ReadOptions.builder();
    defaults.consistency().ifPresent(read::consistency);
    defaults.replicas().ifPresent(read::replicas);
    ScanRequest request =
        ScanRequest.newBuilder()
            .setRange(range.toMessage())
            .setContent(ScanRequest.Content.CONTENT_KEYS)
            .setOptions(Requests.read(read.build()))
            .setRowTokens(true)
            .build();
    return new Scan<>(engine, request, defaults.isInherited(), row -> Responses.key(row.getKey()));
  }

  /**
   * Returns a copy of this scan that stops after the given number of keys.
   *
   * @param keys the limit, at least 1
   * @return a new scan
   */
  public Scan<T> withLimit(long keys) {
    if (keys < 1) {
      throw new IllegalArgumentException("limit must be at least 1, got " + keys);
    }
    return new Scan<>(engine, request.toBuilder().setLimit(keys).build(), inherited, item);
  }

  /**
   * Returns a copy of this scan that runs in reverse order. Only key groups are ordered, so the
   * server rejects a reverse scan of ungrouped keys.
   *
   * @return a new scan
   */
  public Scan<T> reversed() {
    return new Scan<>(engine, request.toBuilder().setReverse(true).build(), inherited, item);
  }

  /**
   * Returns a copy of this scan with different read options.
   *
   * @param options the options, which must not have a minimum context or fallback levels
   * @return a new scan
   */
  public Scan<T> withRead(ReadOptions options) {
    return new Scan<>(
        engine, request.toBuilder().setOptions(Requests.read(options)).build(), false, item);
  }

  /**
   * Returns a copy of this scan that resumes an earlier scan of the same range.
   *
   * @param resumeToken the earlier scan's resume token
   * @return a new scan
   */
  public Scan<T> from(String resumeToken) {
    ScanRequest later = request.toBuilder().setResumeToken(ResumeToken.bytes(resumeToken)).build();
    return new Scan<>(engine, later, inherited, item);
  }

  /**
   * Returns a copy of this scan that also returns each key's state.
   *
   * @return a new scan
   */
  public Scan<KeyState> withValues() {
    return new Scan<>(
        engine,
        request.toBuilder().setContent(ScanRequest.Content.CONTENT_VERSIONS).build(),
        inherited,
        row -> KeyState.of(row.getKey(), row.getResult()));
  }

  /**
   * Counts all matching keys, ignoring any limit.
   *
   * @return the number of keys
   * @throws KindredException if the operation fails
   */
  public long count() {
    ScanRequest counting =
        request.toBuilder().setContent(ScanRequest.Content.CONTENT_COUNT).clearLimit().build();
    try (Scan<T> count = new Scan<>(engine, counting, inherited, item)) {
      count.forEach(none -> {});
      return count.progress().keys();
    }
  }

  /**
   * Returns a token for resuming the scan on any node. The resumed scan starts after the last key
   * that you have received.
   *
   * @return a token for {@link #from}
   */
  public String resumeToken() {
    return ResumeToken.text(request.getResumeToken());
  }

  /**
   * Returns whether the scan has returned every key.
   *
   * @return false if the scan is still running or stopped at its limit
   */
  public boolean isDone() {
    return done;
  }

  /**
   * Returns the scan's progress.
   *
   * @return the progress, which is updated after each batch of keys
   */
  public ScanProgress progress() {
    return progress;
  }

  @Override
  ResumedStream<ScanResponse> open() {
    return new ResumedStream<>(
        engine,
        /* watch= */ false,
        channel ->
            ClientCalls.blockingServerStreamingCall(
                channel, KeyValueServiceGrpc.getScanMethod(), CallOptions.DEFAULT, request),
        this::dropsDefaultLevels);
  }

  private boolean dropsDefaultLevels(AttemptFailure failure) {
    boolean rejected = inherited && engine.levels().learn(request.getRange().getBucket(), failure);
    if (rejected) {
      inherited = false;
      request = request.toBuilder().clearOptions().build();
    }
    return rejected;
  }

  @Override
  List<T> itemsOf(ScanResponse message) {
    limit = request.getLimit();
    return message.getRowsList().stream().map(item).toList();
  }

  @Override
  void received(ScanResponse message, int position) {
    ScanRow row = message.getRows(position);
    if (row.hasResumeToken()) {
      advance(row.getResumeToken(), position + 1);
    }
  }

  private void advance(ByteString token, long rows) {
    atLimit = limit > 0 && rows >= limit;
    request = request.toBuilder().setResumeToken(token).setLimit(Math.max(0, limit - rows)).build();
  }

  @Override
  void used(ScanResponse message) {
    advance(message.getResumeToken(), message.getRowsCount());
    done = message.getDone();
    io.kindred.v1.ScanProgress now = message.getProgress();
    progress = new ScanProgress(now.getFraction(), now.getRows(), now.getBytes());
  }

  @Override
  boolean isOver() {
    return done || atLimit;
  }
}
