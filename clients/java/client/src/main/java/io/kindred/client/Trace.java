package io.kindred.client;

import io.grpc.Channel;
import io.grpc.ClientInterceptors;
import io.grpc.Metadata;
import io.grpc.stub.MetadataUtils;
import io.kindred.v1.Operation;
import java.util.Map;
import java.util.function.Supplier;
import java.util.regex.Pattern;

/** The W3C trace context of one operation. An empty string stands for a missing value. */
record Trace(String parent, String state) {

  static final Trace NONE = new Trace("", "");

  private static final Metadata.Key<String> PARENT =
      Metadata.Key.of("traceparent", Metadata.ASCII_STRING_MARSHALLER);
  private static final Metadata.Key<String> STATE =
      Metadata.Key.of("tracestate", Metadata.ASCII_STRING_MARSHALLER);

  /** A header can't hold other characters, and the W3C format lets longer values be dropped. */
  private static final Pattern VALUE = Pattern.compile("[ -~]{1,512}");

  /** The context of the caller that this thread is starting an operation for, or null. */
  private static final ThreadLocal<Trace> INHERITED = new ThreadLocal<>();

  /**
   * Returns the context for an operation that starts now. It drops the values that can't be sent,
   * so that a malformed context from an upstream caller can't fail a call.
   */
  static Trace current(Supplier<Map<String, String>> source) {
    Trace inherited = INHERITED.get();
    if (inherited != null) {
      return inherited;
    }
    Map<String, String> headers = source.get();
    String parent = headers == null ? "" : sendable(headers.get(PARENT.name()));
    return parent.isEmpty() ? NONE : new Trace(parent, sendable(headers.get(STATE.name())));
  }

  private static String sendable(String value) {
    return value != null && VALUE.matcher(value).matches() ? value : "";
  }

  /** Starts one step of a longer operation in this context, on whichever thread the step runs. */
  <T> T start(Supplier<T> step) {
    Trace previous = INHERITED.get();
    INHERITED.set(this);
    try {
      return step.get();
    } finally {
      INHERITED.set(previous);
    }
  }

  /** Returns the headers for a new call. */
  Metadata headers() {
    Metadata headers = new Metadata();
    if (!parent.isEmpty()) {
      headers.put(PARENT, parent);
    }
    if (!state.isEmpty()) {
      headers.put(STATE, state);
    }
    return headers;
  }

  /** Returns a channel whose calls send this context. */
  Channel addTo(Channel channel) {
    return parent.isEmpty()
        ? channel
        : ClientInterceptors.intercept(
            channel, MetadataUtils.newAttachHeadersInterceptor(headers()));
  }

  Operation.Builder addTo(Operation.Builder operation) {
    if (!parent.isEmpty()) {
      operation.setTraceparent(parent);
    }
    return state.isEmpty() ? operation : operation.setTracestate(state);
  }

  /** Returns an upper bound on the bytes that this context adds to an operation. */
  int bytes() {
    return parent.isEmpty() ? 0 : parent.length() + state.length() + 6;
  }
}
