package io.kindred.client;

import io.grpc.ChannelCredentials;
import io.grpc.Grpc;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannel;
import io.grpc.ManagedChannelBuilder;
import io.grpc.TlsChannelCredentials;
import io.grpc.netty.shaded.io.grpc.netty.NettyChannelBuilder;
import io.grpc.netty.shaded.io.netty.channel.ChannelOption;
import java.io.IOException;
import java.nio.file.Path;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.Executor;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.ScheduledThreadPoolExecutor;
import java.util.concurrent.ThreadFactory;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.Function;
import java.util.function.Supplier;

/** Configures and creates a client. Only the endpoints are required. */
public final class KindredClientBuilder {

  private static final Duration DEFAULT_TIMEOUT = Duration.ofSeconds(5);
  private static final int DEFAULT_ATTEMPTS = 4;

  /** A record can be 8 MiB, and concurrent writes can temporarily make it larger. */
  private static final int MESSAGE_BYTES_MAX = 16 << 20;

  private static final int CONNECT_MILLIS_MAX = 2_000;
  private static final long KEEPALIVE_SECONDS = 10;
  private static final long KEEPALIVE_TIMEOUT_SECONDS = 5;
  private static final AtomicInteger CLIENTS = new AtomicInteger();

  private final List<String> endpoints = new ArrayList<>();
  private final Map<String, Resolver> resolvers = new HashMap<>();
  private Duration timeout = DEFAULT_TIMEOUT;
  private int attempts = DEFAULT_ATTEMPTS;
  private ChannelCredentials credentials = InsecureChannelCredentials.create();
  private Optional<Supplier<String>> token = Optional.empty();
  private ReadOptions defaultRead = ReadOptions.DEFAULT;
  private WriteOptions defaultWrite = WriteOptions.DEFAULT;
  private boolean directRouting;
  private Optional<Executor> executor = Optional.empty();
  private Function<String, ManagedChannelBuilder<?>> channels =
      address -> connectingSoon(Grpc.newChannelBuilder(address, credentials));

  KindredClientBuilder() {}

  /**
   * Adds cluster nodes. Any node can serve any request, and the client uses them round-robin.
   *
   * @param addresses the addresses, as {@code host:port}
   * @return this builder
   */
  public KindredClientBuilder endpoints(String... addresses) {
    return endpoints(List.of(addresses));
  }

  /**
   * Adds cluster nodes.
   *
   * @param addresses the addresses, as {@code host:port}
   * @return this builder
   */
  public KindredClientBuilder endpoints(Collection<String> addresses) {
    endpoints.addAll(addresses);
    return this;
  }

  /**
   * Sets the timeout for each operation, including retries. Default: 5 s. The server caps timeouts
   * at its own limit, which is 10 s by default.
   *
   * @param limit a positive duration
   * @return this builder
   */
  public KindredClientBuilder timeout(Duration limit) {
    if (limit.isNegative() || limit.isZero()) {
      throw new IllegalArgumentException("timeout must be positive, got " + limit);
    }
    timeout = limit;
    return this;
  }

  /**
   * Sets the maximum number of attempts per operation. Default: 4.
   *
   * @param number the limit, including the first attempt; 1 disables retries
   * @return this builder
   */
  public KindredClientBuilder attempts(int number) {
    if (number < 1) {
      throw new IllegalArgumentException("attempts must be at least 1, got " + number);
    }
    attempts = number;
    return this;
  }

  /**
   * Enables TLS and trusts the given certificate authority (CA).
   *
   * @param authority a PEM file of CA certificates
   * @return this builder
   * @throws IOException if the file cannot be read
   */
  public KindredClientBuilder tls(Path authority) throws IOException {
    return credentials(TlsChannelCredentials.newBuilder().trustManager(authority.toFile()).build());
  }

  /**
   * Enables mutual TLS and trusts the given certificate authority (CA).
   *
   * @param authority a PEM file of CA certificates
   * @param certificate a PEM file with the client's certificate chain
   * @param privateKey a PEM file with the client's private key
   * @return this builder
   * @throws IOException if a file cannot be read
   */
  public KindredClientBuilder tls(Path authority, Path certificate, Path privateKey)
      throws IOException {
    return credentials(
        TlsChannelCredentials.newBuilder()
            .trustManager(authority.toFile())
            .keyManager(certificate.toFile(), privateKey.toFile())
            .build());
  }

  /**
   * Sets custom gRPC channel credentials. Default: plaintext.
   *
   * @param channelCredentials the credentials, such as {@link TlsChannelCredentials#create()}
   * @return this builder
   */
  public KindredClientBuilder credentials(ChannelCredentials channelCredentials) {
    credentials = channelCredentials;
    return this;
  }

  /**
   * Sends a token with each call, as {@code authorization: Bearer ...}. You can rotate the token at
   * runtime, and open pipelines pick up the new one.
   *
   * @param source supplies the token for each call; must be fast and thread-safe
   * @return this builder
   */
  public KindredClientBuilder bearerToken(Supplier<String> source) {
    token = Optional.of(source);
    return this;
  }

  /**
   * Sets the read options for operations that don't specify any.
   *
   * @param options the options, which override the bucket's defaults
   * @return this builder
   */
  public KindredClientBuilder defaultRead(ReadOptions options) {
    defaultRead = options;
    return this;
  }

  /**
   * Sets the write options for operations that don't specify any.
   *
   * @param options the options, which override the bucket's defaults; must not have a request ID
   * @return this builder
   */
  public KindredClientBuilder defaultWrite(WriteOptions options) {
    if (options.requestId().isPresent()) {
      throw new IllegalArgumentException("default write options must not have a request ID");
    }
    defaultWrite = options;
    return this;
  }

  /**
   * Registers the resolver that updates use to merge siblings in a bucket.
   *
   * @param bucket the bucket
   * @param resolver the resolver, which replaces any previous one for the bucket
   * @return this builder
   */
  public KindredClientBuilder resolver(String bucket, Resolver resolver) {
    resolvers.put(bucket, resolver);
    return this;
  }

  /**
   * Sends each request directly to a replica of its key, which saves a hop. Default: false. When
   * enabled, the client connects to every node at its advertised address.
   *
   * @param enabled true to enable direct routing
   * @return this builder
   */
  public KindredClientBuilder directRouting(boolean enabled) {
    directRouting = enabled;
    return this;
  }

  /**
   * Sets the executor for response callbacks. Default: a pool of daemon threads that the client
   * owns.
   *
   * @param callbacks the executor, which the client never shuts down
   * @return this builder
   */
  public KindredClientBuilder executor(Executor callbacks) {
    executor = Optional.of(callbacks);
    return this;
  }

  /** Lets tests override how channels are created. */
  KindredClientBuilder channels(Function<String, ManagedChannelBuilder<?>> factory) {
    channels = factory;
    return this;
  }

  /**
   * Creates a blocking client and starts connecting.
   *
   * @return the client, which the caller must close
   * @throws IllegalArgumentException if there is no endpoint
   */
  public KindredClient build() {
    return buildAsync().blocking();
  }

  /**
   * Creates an asynchronous client and starts connecting.
   *
   * @return the client, which the caller must close
   * @throws IllegalArgumentException if there is no endpoint
   */
  public KindredAsyncClient buildAsync() {
    if (endpoints.isEmpty()) {
      throw new IllegalArgumentException("a client needs at least one endpoint");
    }
    String name = "kindred-client-" + CLIENTS.incrementAndGet();
    Optional<ExecutorService> owned =
        executor.isPresent()
            ? Optional.empty()
            : Optional.of(Executors.newCachedThreadPool(daemons(name)));
    Executor callbacks = executor.orElseGet(owned::orElseThrow);
    ScheduledThreadPoolExecutor timer =
        new ScheduledThreadPoolExecutor(1, daemons(name + "-timer"));
    timer.setRemoveOnCancelPolicy(true);
    EndpointPool pool = new EndpointPool(endpoints, address -> connect(address, callbacks), timer);
    RetryPolicy policy = new RetryPolicy(attempts, () -> ThreadLocalRandom.current().nextDouble());
    Engine engine = new Engine(pool, policy, timeout, callbacks, owned, timer, directRouting);
    return new KindredAsyncClient(engine, defaultRead, defaultWrite, resolvers);
  }

  private ManagedChannel connect(String address, Executor callbacks) {
    ManagedChannelBuilder<?> channel =
        channels
            .apply(address)
            // The client does its own retries, because gRPC can't tell which failures are safe to
            // retry.
            .disableRetry()
            .executor(callbacks)
            .maxInboundMessageSize(MESSAGE_BYTES_MAX)
            .keepAliveTime(KEEPALIVE_SECONDS, TimeUnit.SECONDS)
            .keepAliveTimeout(KEEPALIVE_TIMEOUT_SECONDS, TimeUnit.SECONDS);
    token.ifPresent(source -> channel.intercept(new BearerToken(source)));
    return channel.build();
  }

  /** Shortens the connect timeout, because the 20 s default exceeds the operation timeout. */
  private static ManagedChannelBuilder<?> connectingSoon(ManagedChannelBuilder<?> channel) {
    return channel instanceof NettyChannelBuilder netty
        ? netty.withOption(ChannelOption.CONNECT_TIMEOUT_MILLIS, CONNECT_MILLIS_MAX)
        : channel;
  }

  private static ThreadFactory daemons(String name) {
    AtomicInteger number = new AtomicInteger();
    return task -> {
      Thread thread = new Thread(task, name + "-" + number.incrementAndGet());
      thread.setDaemon(true);
      return thread;
    };
  }
}
