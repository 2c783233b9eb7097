package io.kindred.client;

import io.grpc.ClientStreamTracer;
import io.grpc.Metadata;

/**
 * Records whether a call reached the socket, which gRPC doesn't otherwise expose. A write that
 * never reached it was definitely not applied.
 */
final class SentTracer extends ClientStreamTracer {

  private volatile boolean sent;

  boolean sent() {
    return sent;
  }

  @Override
  public void outboundHeaders() {
    sent = true;
  }

  ClientStreamTracer.Factory factory() {
    return new ClientStreamTracer.Factory() {
      @Override
      public ClientStreamTracer newClientStreamTracer(StreamInfo info, Metadata headers) {
        return SentTracer.this;
      }
    };
  }
}
