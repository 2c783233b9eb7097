package io.kindred.client;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.ForwardingClientCall.SimpleForwardingClientCall;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;
import io.kindred.v1.ProbeServiceGrpc;
import java.util.Optional;
import java.util.function.BooleanSupplier;
import java.util.function.Supplier;

/** Attaches a bearer token to each call. It fetches the token every time, since tokens expire. */
record BearerToken(Supplier<String> token) implements ClientInterceptor {

  /** A call option that records which token was sent at the start of a long-lived call. */
  static final CallOptions.Key<Sent> SENT = CallOptions.Key.create("kindred-sent-token");

  /** A call option with a token that the caller's thread has already fetched. */
  static final CallOptions.Key<Optional<String>> CHOSEN =
      CallOptions.Key.createWithDefault("kindred-chosen-token", Optional.empty());

  private static final Metadata.Key<String> AUTHORIZATION =
      Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);

  @Override
  public <Q, R> ClientCall<Q, R> interceptCall(
      MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
    if (method == ProbeServiceGrpc.getProbeMethod()) {
      return next.newCall(method, options);
    }
    return new SimpleForwardingClientCall<>(next.newCall(method, options)) {
      @Override
      public void start(Listener<R> listener, Metadata headers) {
        String text = options.getOption(CHOSEN).orElseGet(token);
        Sent sent = options.getOption(SENT);
        if (sent != null) {
          sent.renewed = () -> !text.equals(token.get());
        }
        headers.put(AUTHORIZATION, "Bearer " + text);
        super.start(listener, headers);
      }
    };
  }

  /** Tracks the token that was sent at the start of a call. */
  static final class Sent {
    private volatile BooleanSupplier renewed = () -> false;

    /** Returns true if the token has changed since the call was opened. */
    boolean isRenewed() {
      try {
        return renewed.getAsBoolean();
      } catch (RuntimeException e) {
        // Treat the token as changed. The next RPC invokes the supplier again, and fails if the
        // supplier still throws.
        return true;
      }
    }
  }
}
