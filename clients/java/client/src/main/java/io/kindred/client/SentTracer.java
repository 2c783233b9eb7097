package io.kindred.client;

import io.grpc.ClientStreamTracer;
import io.grpc.Metadata;

/**
 * Records whether a call was written to the socket, which gRPC doesn't otherwise expose. If a call
 * was never sent, the client knows that the write was not applied.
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
