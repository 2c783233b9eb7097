package io.kindred.client;

import io.grpc.ChannelCredentials;
import io.grpc.ClientInterceptor;
import io.grpc.Grpc;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.netty.channel.ChannelOption;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.Executor;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicBoolean;
import java.util.function.Function;
import java.util.function.Supplier;

/** Creates a client's channels. */
final class Connector {

  /** Replicas never reject a merge, so a lower limit could make a key unreadable. */
  private static final int MESSAGE_BYTES_MAX = Integer.MAX_VALUE;

  private static final int CONNECT_MILLIS_MAX = 2_000;
  private static final long KEEPALIVE_SECONDS = 10;
  private static final long KEEPALIVE_TIMEOUT_SECONDS = 5;

  private final Function<String, ManagedChannelBuilder<?>> channels;
  private final Optional<Supplier<String>> token;
  private final Executor callbacks;
  private final AtomicBoolean warningDue;

  /**
   * Creates the connector.
   *
   * @param warns whether to log a warning about the first address that isn't on this machine
   */
  Connector(
      Function<String, ManagedChannelBuilder<?>> channels,
      Optional<Supplier<String>> token,
      boolean warns,
      Executor callbacks) {
    this.channels = channels;
    this.token = token;
    this.warningDue = new AtomicBoolean(warns);
    // A callback can be due after the client closes, and gRPC treats a rejected task as a bug.
    this.callbacks = task -> Engine.execute(callbacks, task);
  }

  /** Shortens the connect timeout, because the 20 s default exceeds the operation timeout. */
  static ManagedChannelBuilder<?> overNetwork(String address, ChannelCredentials credentials) {
    ManagedChannelBuilder<?> channel = Grpc.newChannelBuilder(address, credentials);
    return channel instanceof NettyChannelBuilder netty
        ? netty.withOption(ChannelOption.CONNECT_TIMEOUT_MILLIS, CONNECT_MILLIS_MAX)
        : channel;
  }

  @SuppressWarnings("deprecation") // Older releases of gRPC lack the option's new name.
  ManagedChannel forCalls(
      String address, List<ClientInterceptor> destination, ReceivedBytes received) {
    if (!ClusterUrl.isLoopback(address) && warningDue.getAndSet(false)) {
      System.getLogger(KindredClient.class.getName())
          .log(
              System.Logger.Level.WARNING,
              "The access token is sent to "
                  + address
                  + " without TLS, so anyone on the network can read it. Use kindreds:// or"
                  + " tls(...), or call allowPlaintextToken(true) to turn off this warning.");
    }
    ManagedChannelBuilder<?> channel = configured(address, destination);
    // gRPC may choose another transport that is on the class path.
    return channel instanceof NettyChannelBuilder netty
        ? netty.withOption(ChannelOption.RCVBUF_ALLOCATOR, received.new Allocator()).build()
        : channel.intercept(received).build();
  }

  ManagedChannel forStreams(String address, List<ClientInterceptor> destination) {
    return configured(address, destination)
        .idleTimeout(StreamConnections.IDLE_SECONDS, TimeUnit.SECONDS)
        .build();
  }

  private ManagedChannelBuilder<?> configured(String address, List<ClientInterceptor> destination) {
    ManagedChannelBuilder<?> channel =
        channels
            .apply(address)
            // The client does its own retries, because gRPC can't tell which failures are safe to
            // retry.
            .disableRetry()
            .intercept(destination)
            .executor(callbacks)
            .maxInboundMessageSize(MESSAGE_BYTES_MAX)
            .keepAliveTime(KEEPALIVE_SECONDS, TimeUnit.SECONDS)
            .keepAliveTimeout(KEEPALIVE_TIMEOUT_SECONDS, TimeUnit.SECONDS);
    token.ifPresent(source -> channel.intercept(new BearerToken(source)));
    return channel;
  }
}
