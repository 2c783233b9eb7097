package io.kindred.client;

import com.google.protobuf.ByteString;
import io.grpc.CallOptions;
import io.grpc.stub.ClientCalls;
import io.kindred.v1.WatchRequest;
import io.kindred.v1.WatchResponse;
import io.kindred.v1.WatchServiceGrpc;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.function.Consumer;

/**
 * Streams changes to a key or a range of keys until it is closed.
 *
 * <pre>{@code
 * try (Watch orders = client.watch(KeyRange.prefix("default", "order/"))) {
 *   for (WatchEvent event : orders) {
 *     if (event instanceof WatchEvent.Change change) {
 *       System.out.println(change.state());
 *     }
 *   }
 * }
 * }</pre>
 *
 * <p>The watch throws a {@link KindredException} if no node accepts it within the client's timeout.
 * Once it has started, it reconnects until you close it, and only an error that a read wouldn't
 * retry ends it. If you iterate over the watch again, it continues from {@link #resumeToken()}.
 */
public final class Watch extends ResumedIteration<WatchResponse, WatchEvent> {

  private final Engine engine;
  private WatchRequest request;
  private Optional<Instant> completeUntil = Optional.empty();

  private final WatchLink link;

  Watch(Engine engine, WatchRequest request) {
    this(
        engine,
        request,
        new WatchLink(
            request.hasKey() ? request.getKey().getBucket() : request.getRange().getBucket()));
  }

  private Watch(Engine engine, WatchRequest request, WatchLink link) {
    this.engine = engine;
    this.request = request;
    this.link = link;
  }

  private Watch with(WatchRequest.Builder changed) {
    return new Watch(engine, changed.build(), link.copy());
  }

  /**
   * Sets a listener for this watch, which runs on the thread that waits for an event.
   *
   * @param listener receives the error when the watch loses its node, and nothing when it has one
   *     again
   * @return this watch
   */
  public Watch onConnectionChange(Consumer<Optional<KindredException>> listener) {
    link.setListener(listener);
    return this;
  }

  /**
   * Returns when the watch lost its node. It notices that only while a thread waits for an event.
   * Any thread can call this method.
   *
   * @return the time, or empty if the watch is connected
   */
  public Optional<Instant> disconnectedSince() {
    return link.disconnectedSince();
  }

  /** Makes the next stream start from the current state, without a time limit for connecting. */
  void forgetPosition() {
    request = request.toBuilder().clearResumeToken().build();
  }

  /**
   * Returns a copy of this watch that sends the current state first, and again after every gap.
   *
   * @return a new watch
   */
  public Watch includingCurrent() {
    return with(request.toBuilder().setIncludeCurrent(true));
  }

  /**
   * Returns a copy of this watch that reports a key as absent as soon as it or its lease expires.
   * This implies {@link #includingCurrent}, and the watch can report a gap when it reconnects.
   *
   * @return a new watch
   */
  public Watch reportingExpiry() {
    return with(request.toBuilder().setIncludeCurrent(true).setReportExpiry(true));
  }

  /**
   * Returns a copy of this watch whose {@link WatchEvent.Synced} events refer to reads at a level.
   * The level matters only in a cluster with regions, and defaults to the bucket's read level.
   *
   * @param level the consistency level
   * @return a new watch
   */
  public Watch at(Consistency level) {
    return with(request.toBuilder().setConsistency(Requests.level(level)));
  }

  /**
   * Returns a copy of this watch that omits the values' data.
   *
   * @return a new watch
   */
  public Watch withoutData() {
    return with(request.toBuilder().setOmitData(true));
  }

  /**
   * Returns a copy of this watch that resumes an earlier watch of the same keys instead of starting
   * at the current time.
   *
   * @param resumeToken the earlier watch's resume token
   * @return a new watch
   */
  public Watch from(String resumeToken) {
    return with(request.toBuilder().setResumeToken(ResumeToken.bytes(resumeToken)));
  }

  /**
   * Returns a token for resuming the watch on any node. The resumed watch starts after the events
   * that you have consumed, but may repeat the most recent ones.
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
   * Returns the time up to which the watch is complete. The watch has delivered every write that
   * any replica accepted between the start of the watch and this time.
   *
   * @return the time, usually 10 to 20 s in the past, or empty if it is not known yet
   */
  public Optional<Instant> completeUntil() {
    return completeUntil;
  }

  @Override
  ResumedStream<WatchResponse> open() {
    return new ResumedStream<>(
        engine,
        link,
        channel ->
            ClientCalls.blockingServerStreamingCall(
                channel, WatchServiceGrpc.getWatchMethod(), CallOptions.DEFAULT, request),
        failure -> false);
  }

  @Override
  List<WatchEvent> itemsOf(WatchResponse message) {
    List<WatchEvent> events = new ArrayList<>();
    if (message.getGap()) {
      events.add(new WatchEvent.Gap());
    }
    message
        .getChangesList()
        .forEach(
            change ->
                events.add(
                    new WatchEvent.Change(
                        KeyState.of(change.getKey(), change.getState()), change.getReplayed())));
    if (message.getSynced()) {
      events.add(new WatchEvent.Synced());
    }
    return events;
  }

  @Override
  void used(WatchResponse message) {
    request = request.toBuilder().setResumeToken(message.getResumeToken()).build();
    if (message.hasCompleteUntil()) {
      completeUntil = Optional.of(Responses.instant(message.getCompleteUntil()));
    }
  }

  @Override
  boolean isOver() {
    return false;
  }
}
