package io.kindred.client;

import io.grpc.CallOptions;
import io.grpc.Channel;
import io.grpc.ClientCall;
import io.grpc.ClientInterceptor;
import io.grpc.ForwardingClientCall.SimpleForwardingClientCall;
import io.grpc.Metadata;
import io.grpc.MethodDescriptor;

/**
 * Names the node that an endpoint's calls are meant for, so that any other node rejects them. gRPC
 * can send a call on a new connection before the client has verified that connection.
 */
final class ExpectedIdentity implements ClientInterceptor {

  static final Metadata.Key<String> HEADER =
      Metadata.Key.of("kindred-identity", Metadata.ASCII_STRING_MARSHALLER);

  /** The identity that a discovered node must report, or 0 if it needs no verification. */
  private volatile long identity;

  long get() {
    return identity;
  }

  void set(long identity) {
    this.identity = identity;
  }

  @Override
  public <Q, R> ClientCall<Q, R> interceptCall(
      MethodDescriptor<Q, R> method, CallOptions options, Channel next) {
    long expected = identity;
    if (expected == 0) {
      return next.newCall(method, options);
    }
    return new SimpleForwardingClientCall<>(next.newCall(method, options)) {
      @Override
      public void start(Listener<R> listener, Metadata headers) {
        headers.put(HEADER, Long.toString(expected));
        super.start(listener, headers);
      }
    };
  }
}
