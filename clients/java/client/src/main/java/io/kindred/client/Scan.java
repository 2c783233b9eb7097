package io.kindred.client;

import com.google.protobuf.ByteString;
import io.grpc.CallOptions;
import io.grpc.Status;
import io.grpc.stub.ClientCalls;
import io.kindred.v1.KeyValueServiceGrpc;
import io.kindred.v1.ScanRequest;
import io.kindred.v1.ScanResponse;
import io.kindred.v1.ScanRow;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.function.Function;

/**
 * Iterates over a range of keys, in byte order. In a whole bucket, the ungrouped keys come first,
 * and then those of each group. A scan is not a snapshot, so it may or may not see concurrent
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
 * @param <T> the item type, such as {@link Key} or {@link KeyState}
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
    ScanRequest request =
        ScanRequest.newBuilder()
            .setRange(range.toMessage())
            .setContent(ScanRequest.Content.CONTENT_KEYS)
            .setOptions(Requests.strength(defaults))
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
   * Returns a copy of this scan that runs in reverse order.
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
   * Returns a copy of this scan that lists one level of a tree. All keys that are the same up to
   * the first delimiter after the prefix form one folder. In a whole bucket, each group is a folder
   * too.
   *
   * @param delimiter the delimiter, such as a slash
   * @return a new scan
   */
  public Scan<Child> children(String delimiter) {
    ScanRequest listing =
        request.toBuilder()
            .setContent(ScanRequest.Content.CONTENT_KEYS)
            .setDelimiter(Utf8.encode(delimiter))
            .build();
    return new Scan<>(engine, listing, inherited, row -> child(listing, row));
  }

  private static Child child(ScanRequest listing, ScanRow row) {
    Child child = new Child(Responses.key(row.getKey()), row.getFolder());
    ByteString rest =
        child.key().key().toByteString().substring(listing.getRange().getPrefix().size());
    boolean belongsInFolder =
        row.getKey().hasGroup() && !listing.getRange().hasGroup()
            || rest.toString(StandardCharsets.ISO_8859_1)
                .contains(listing.getDelimiter().toString(StandardCharsets.ISO_8859_1));
    if (belongsInFolder && !child.isFolder() && !listing.getDelimiter().isEmpty()) {
      throw new KindredException(
          "the node can't list folders: upgrade the cluster",
          Status.Code.UNIMPLEMENTED,
          WriteOutcome.NONE);
    }
    return child;
  }

  Scan<String> groups() {
    ScanRequest listing =
        request.toBuilder().setContent(ScanRequest.Content.CONTENT_GROUPS).build();
    return new Scan<>(engine, listing, inherited, row -> row.getKey().getGroup().toStringUtf8());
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
    return ResumeToken.text(position());
  }

  @Override
  ByteString position() {
    return request.getResumeToken();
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
        null,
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
