package io.kindred.client;

import io.grpc.ChannelCredentials;
import io.grpc.InsecureChannelCredentials;
import io.grpc.ManagedChannelBuilder;
import io.grpc.TlsChannelCredentials;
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
import java.util.concurrent.atomic.AtomicInteger;
import java.util.function.BiConsumer;
import java.util.function.Function;
import java.util.function.LongSupplier;
import java.util.function.Supplier;

/** Configures and creates a client. Only the endpoints are required. */
public final class KindredClientBuilder {

  private static final Duration DEFAULT_TIMEOUT = Duration.ofSeconds(5);
  private static final int DEFAULT_ATTEMPTS = 4;
  private static final AtomicInteger CLIENTS = new AtomicInteger();

  private final List<String> endpoints = new ArrayList<>();
  private final Map<String, Resolver> resolvers = new HashMap<>();
  private Duration timeout = DEFAULT_TIMEOUT;
  private Duration grace = CallWindow.GRACE;
  private int attempts = DEFAULT_ATTEMPTS;
  private Optional<ChannelCredentials> credentials = Optional.empty();
  private Optional<Supplier<String>> token = Optional.empty();
  private ReadOptions defaultRead = ReadOptions.DEFAULT;
  private WriteOptions defaultWrite = WriteOptions.DEFAULT;
  private Optional<Boolean> directRouting = Optional.empty();
  private Optional<Boolean> batching = Optional.empty();
  private Optional<Supplier<Map<String, String>>> traceSource = Optional.empty();
  private Optional<Executor> executor = Optional.empty();
  private Optional<Function<String, ManagedChannelBuilder<?>>> channels = Optional.empty();
  private Optional<Environment> environment = Optional.empty();
  private LongSupplier batchingClock = System::nanoTime;
  private final Map<String, String> urlQuery = new HashMap<>();
  private final Map<String, String> regionOptions = new HashMap<>();
  private BiConsumer<String, String> onRegionChange = (from, to) -> {};
  private boolean requiresTls;
  private boolean allowPlaintextToken;

  KindredClientBuilder() {}

  /**
   * Adds cluster nodes. Any node can serve any request, and the client spreads its requests over
   * them.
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
    for (String address : addresses) {
      // Any other entry goes to gRPC unchanged, because it may be a target such as dns:///host.
      if (address.matches("(?is)\\s*(kindreds?://.*|[^/]*,.*)")) {
        url(address);
      } else {
        endpoints.add(address);
      }
    }
    return this;
  }

  /**
   * Adds the cluster nodes that one string lists.
   *
   * @param url {@code kindred://a:7400,b:7400}, {@code kindreds://a,b} for TLS, or {@code
   *     a:7400,b:7400}. In a URL, the port defaults to 7400. TLS trusts the JVM's certificate
   *     authorities unless you call {@link #tls(Path)}.
   * @return this builder
   * @throws IllegalArgumentException if the string has another form
   */
  public KindredClientBuilder url(String url) {
    ClusterUrl parsed = ClusterUrl.parse(url);
    endpoints.addAll(parsed.endpoints());
    requiresTls |= parsed.tls();
    urlQuery.putAll(parsed.query());
    return this;
  }

  /**
   * Takes the endpoints, TLS files and token from the environment, unless you set them on this
   * builder. The variables are the same as the CLI's: {@code KINDRED_ENDPOINT} (default: {@code
   * 127.0.0.1:7400}), {@code KINDRED_CA}, {@code KINDRED_CERT}, {@code KINDRED_KEY} and {@code
   * KINDRED_TOKEN}.
   *
   * @return this builder
   */
  public KindredClientBuilder fromEnv() {
    return fromEnv(System.getenv());
  }

  KindredClientBuilder fromEnv(Map<String, String> variables) {
    environment = Optional.of(new Environment(variables));
    return this;
  }

  /**
   * Sets the timeout for each operation, including retries. Default: 5 s, plus up to a minute in
   * which the call waits for the client's other calls to succeed. The server caps timeouts at its
   * own limit, which is 10 s by default.
   *
   * @param limit a positive duration
   * @return this builder
   */
  public KindredClientBuilder timeout(Duration limit) {
    if (limit.isNegative() || limit.isZero()) {
      throw new IllegalArgumentException("timeout must be positive, got " + limit);
    }
    timeout = limit;
    grace = Duration.ZERO;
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
    credentials = Optional.of(channelCredentials);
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
   * Turns off the warning that the client logs if it sends a token to another host without TLS.
   *
   * @param allowed true if the network is secured in another way, such as by a service mesh
   * @return this builder
   */
  public KindredClientBuilder allowPlaintextToken(boolean allowed) {
    allowPlaintextToken = allowed;
    return this;
  }

  /**
   * Sets the read options for operations that don't specify any. Their levels don't apply to
   * linearizable buckets.
   *
   * @param options the options, which override the bucket's defaults
   * @return this builder
   */
  public KindredClientBuilder defaultRead(ReadOptions options) {
    defaultRead = options;
    return this;
  }

  /**
   * Sets the write options for operations that don't specify any. Their levels don't apply to
   * linearizable buckets.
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
   * Uses only the endpoints in one region. Operations fail if there are none. The default is
   * KINDRED_REGION after {@link #fromEnv}, or else the URL's {@code region} parameter.
   *
   * @param name the client's region
   * @return this builder
   */
  public KindredClientBuilder region(String name) {
    regionOptions.put("region", name);
    return this;
  }

  /**
   * Lists the regions to switch to after two seconds without a ready node in the current region.
   * The endpoints must include nodes of these regions. The default is KINDRED_FAILOVER after {@link
   * #fromEnv}, or else the URL's {@code failover} parameter.
   *
   * @param names the regions, in order of preference
   * @return this builder
   */
  public KindredClientBuilder failover(String... names) {
    regionOptions.put("failover", String.join(",", names));
    return this;
  }

  /**
   * Sets a function that is called after the client has failed over or returned.
   *
   * @param listener receives the old and the new region, on the client's executor
   * @return this builder
   */
  public KindredClientBuilder onRegionChange(BiConsumer<String, String> listener) {
    onRegionChange = listener;
    return this;
  }

  /**
   * Sends each request directly to a replica of its key, which saves a hop. When enabled, the
   * client connects to every node at its advertised address.
   *
   * <p>By default, the client discovers the other nodes only if the cluster recognizes its
   * endpoints or permits it. It then connects to as many nodes as its load calls for, and routes to
   * replicas only if that keeps its batches large.
   *
   * @param enabled true to route among all nodes, or false to use the endpoints round-robin
   * @return this builder
   */
  public KindredClientBuilder directRouting(boolean enabled) {
    directRouting = Optional.of(enabled);
    return this;
  }

  /**
   * Turns automatic batching on or off. With batching, concurrent gets, writes and transactions
   * share a stream to each node, which saves CPU time on both sides. No call waits for a batch to
   * fill, and each call keeps its own deadline, cancellation, retries and error.
   *
   * <p>Batching is on by default, except in these cases:
   *
   * <ul>
   *   <li>Retries are disabled, so a failed stream would fail its calls.
   *   <li>The {@link #credentials} are neither plain TLS nor plaintext. Call credentials would
   *       apply to the stream instead of each call.
   *   <li>A global interceptor, such as OpenTelemetry's, adds headers or tracers to calls.
   * </ul>
   *
   * @param enabled true to batch calls even in those cases, or false to send only unary RPCs
   * @return this builder
   */
  public KindredClientBuilder batching(boolean enabled) {
    batching = Optional.of(enabled);
    return this;
  }

  /**
   * Supplies the caller's W3C trace context, so that the server continues the caller's trace. The
   * client sends the map's {@code traceparent} and {@code tracestate} entries, which
   * OpenTelemetry's propagator sets. It drops a value that is empty, longer than 512 characters or
   * not printable ASCII.
   *
   * <p>The supplier runs on the caller's thread when an operation starts, and whenever a scan or
   * watch opens a stream. If it throws, the operation fails before anything is sent. Batched and
   * pipelined operations each keep their own context.
   *
   * @param source returns the headers of the current trace, or an empty map if there is none
   * @return this builder
   */
  public KindredClientBuilder traceContext(Supplier<Map<String, String>> source) {
    traceSource = Optional.of(source);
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
    channels = Optional.of(factory);
    return this;
  }

  /** Lets tests control the time that batching decisions depend on. */
  KindredClientBuilder batchingClock(LongSupplier nanos) {
    batchingClock = nanos;
    return this;
  }

  /**
   * Creates a blocking client and starts connecting.
   *
   * @return the client, which the caller must close
   * @throws IllegalArgumentException if there is no endpoint, or an environment variable is invalid
   */
  public KindredClient build() {
    return buildAsync().blocking();
  }

  /**
   * Creates an asynchronous client and starts connecting.
   *
   * @return the client, which the caller must close
   * @throws IllegalArgumentException if there is no endpoint, or an environment variable is invalid
   */
  public KindredAsyncClient buildAsync() {
    if (endpoints.isEmpty() && environment.isEmpty()) {
      throw new IllegalArgumentException("a client needs at least one endpoint");
    }
    ClusterUrl url =
        endpoints.isEmpty()
            ? environment.get().url()
            : new ClusterUrl(endpoints, requiresTls, urlQuery);
    List<String> regions = chooseRegions(url);
    ChannelCredentials security = chooseCredentials(url.tls());
    Optional<Supplier<String>> bearer = token.or(() -> environment.flatMap(Environment::token));
    boolean warns =
        bearer.isPresent()
            && security instanceof InsecureChannelCredentials
            && !allowPlaintextToken;
    String name = "kindred-client-" + CLIENTS.incrementAndGet();
    Optional<ExecutorService> owned =
        executor.isPresent()
            ? Optional.empty()
            : Optional.of(Executors.newCachedThreadPool(daemons(name)));
    Executor callbacks = executor.orElseGet(owned::orElseThrow);
    ScheduledThreadPoolExecutor timer =
        new ScheduledThreadPoolExecutor(1, daemons(name + "-timer"));
    timer.setRemoveOnCancelPolicy(true);
    Connector connector =
        new Connector(
            channels.orElse(address -> Connector.overNetwork(address, security)),
            bearer,
            warns,
            callbacks);
    EndpointPool pool = new EndpointPool(url.endpoints(), connector, timer);
    pool.cluster().limitTo(timeout);
    RetryPolicy policy = new RetryPolicy(attempts, () -> ThreadLocalRandom.current().nextDouble());
    // Other credentials may include call credentials, which expect to see exactly the program's
    // calls.
    boolean plain =
        security instanceof InsecureChannelCredentials || security instanceof TlsChannelCredentials;
    DirectRouting.Mode routing =
        directRouting
            .map(enabled -> enabled ? DirectRouting.Mode.ALL_NODES : DirectRouting.Mode.OFF)
            .orElse(plain ? DirectRouting.Mode.AUTO : DirectRouting.Mode.OFF);
    Optional<Batcher.Settings> batches =
        batching.orElse(plain && attempts > 1)
            ? Optional.of(
                new Batcher.Settings(bearer, timeout, batching.isPresent(), batchingClock))
            : Optional.empty();
    Engine engine =
        new Engine(
            pool,
            policy,
            timeout,
            grace,
            callbacks,
            owned,
            timer,
            routing,
            batches,
            traceSource,
            regions,
            onRegionChange);
    if (UpdateReads.impliesRegions(defaultRead.consistency())
        || UpdateReads.impliesRegions(defaultWrite.consistency())) {
      pool.regions().seen();
    }
    return new KindredAsyncClient(engine, defaultRead, defaultWrite, resolvers);
  }

  /** Returns the client's region followed by the failover regions, or an empty list. */
  private List<String> chooseRegions(ClusterUrl url) {
    List<String> names = new ArrayList<>();
    regionOption("region", "KINDRED_REGION", url).ifPresent(names::add);
    String failover = regionOption("failover", "KINDRED_FAILOVER", url).orElse("");
    if (!failover.isEmpty()) {
      if (names.isEmpty()) {
        throw new IllegalArgumentException("failover requires a region");
      }
      names.addAll(List.of(failover.strip().split(" *, *", -1)));
    }
    if (names.stream().filter(name -> name.matches("[\\w.-]+")).distinct().count() < names.size()) {
      throw new IllegalArgumentException(
          "region and failover must be distinct region names, such as eu and us");
    }
    return names;
  }

  private Optional<String> regionOption(String name, String variable, ClusterUrl url) {
    return Optional.ofNullable(regionOptions.get(name))
        .or(() -> environment.flatMap(variables -> variables.get(variable)))
        .or(() -> Optional.ofNullable(url.query().get(name)));
  }

  private ChannelCredentials chooseCredentials(boolean tls) {
    ChannelCredentials chosen =
        credentials
            .or(() -> environment.flatMap(Environment::tls))
            .orElseGet(tls ? TlsChannelCredentials::create : InsecureChannelCredentials::create);
    if (tls && chosen instanceof InsecureChannelCredentials) {
      throw new IllegalArgumentException(
          "kindreds:// requires TLS: remove the plaintext credentials, or use kindred://");
    }
    return chosen;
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
