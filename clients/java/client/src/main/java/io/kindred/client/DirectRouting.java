package io.kindred.client;

import io.grpc.Context;
import io.kindred.v1.GetPlacementRequest;
import io.kindred.v1.PlacementNode;
import io.kindred.v1.TopologyServiceGrpc;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicLong;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import java.util.stream.IntStream;

/**
 * Routes each request to a replica of its key, which saves a hop. Fetches a bucket's placement
 * table on first use, and again (at most once per second) when a response reports a different map
 * version. Falls back to any node if the table is not loaded or no replica is connected.
 */
final class DirectRouting {

  private static final long REFRESH_NANOS = 1_000_000_000L;

  /** By default, routing only starts under load, so a short program does no lookup. */
  static final int REQUESTS_PER_LOOKUP = 256;

  /** Linearizable writes gain much more from routing, so this many of them justify a lookup. */
  private static final int LINEARIZABLE_WRITES_MIN = 4;

  private static final long FAILED_LOOKUP_NANOS = 60_000_000_000L;

  /** Nodes' identities can change without a new map version, so a table that has them expires. */
  private static final long IDENTITIES_LIFETIME_NANOS = 30_000_000_000L;

  // A client that has too few calls in flight to route them uses only a few members, which limits
  // the connections to each.
  private static final int MEMBERS_WHEN_QUIET = 4;
  private static final int MEMBERS_WHEN_BUSY = 16;

  /** The nodes that requests can be routed to. */
  enum Mode {
    OFF,
    /** The listed endpoints, and the other nodes if the cluster permits it. */
    AUTO,
    ALL_NODES
  }

  private final Engine engine;
  private final Mode mode;
  private final Discovery discovery;
  private final AtomicInteger misses = new AtomicInteger();
  private final AtomicLong linearizableWrites = new AtomicLong();
  private final int offset = ThreadLocalRandom.current().nextInt(1 << 20);
  private final Map<String, Table> tables = new ConcurrentHashMap<>();

  DirectRouting(Engine engine, Mode mode) {
    this.engine = engine;
    this.mode = mode;
    this.discovery = new Discovery(engine.pool());
    // A table lists only the replicas in one region.
    engine.pool().regions().onSwitch().add(tables::clear);
    engine.pool().regions().onSwitch().add(() -> engine.pool().setMembers(List.of()));
  }

  /** Returns why the client uses only its listed endpoints, if it knows. */
  Optional<String> discoveryProblem(long nowNanos) {
    return mode == Mode.OFF
        ? Optional.of("direct routing is turned off in this client")
        : discovery.problem(nowNanos);
  }

  /** Returns the endpoint for a first attempt, or empty if any endpoint will do. */
  Optional<Endpoint> replica(Key key, boolean busy, boolean toLeader) {
    return switch (mode) {
      case OFF -> Optional.empty();
      case AUTO -> member(key, busy, toLeader);
      case ALL_NODES -> firstReplica(key, toLeader);
    };
  }

  /**
   * Returns true if default routing can pick a discovered member for the key. A pipeline must not
   * use one, because its connections are not verified.
   */
  boolean discovers(Key key) {
    Table table = mode == Mode.AUTO ? tables.get(key.place().bucket()) : null;
    Placement placement = table == null ? null : table.placement;
    return placement != null && placement.discovers();
  }

  /** Picks a connected candidate in round-robin order, so that a hot key doesn't load one node. */
  private Optional<Endpoint> member(Key key, boolean busy, boolean toLeader) {
    String bucket = key.place().bucket();
    Table table = tables.get(bucket);
    Placement placement = table == null ? null : table.placement;
    if (placement == null) {
      if (misses.incrementAndGet() % REQUESTS_PER_LOOKUP == 0) {
        table(bucket).refresh();
      }
      return Optional.empty();
    }
    boolean hasChoice = placement.firstLeads() || !placement.isEveryNodeAReplica();
    if (!placement.discovers() && !(table.identifiesSeeds && hasChoice)) {
      return Optional.empty();
    }
    EndpointPool pool = engine.pool();
    List<Endpoint> seeds = pool.seeds();
    // With the replicas in a fixed order, a run of calls goes to the shards of one machine, which
    // makes larger batches.
    List<Integer> candidates = placement.replicas(key).sorted().toList();
    if (placement.discovers()) {
      int inFlight = pool.monitor().clock().calls().intValue();
      candidates = candidates(candidates, placement.nodes().size(), inFlight, seeds.size(), offset);
    }
    Optional<Endpoint> leader =
        toLeader ? leader(placement, key, candidates::contains) : Optional.empty();
    if (leader.isPresent()) {
      return leader;
    }
    List<Endpoint> usable =
        candidates.stream()
            .map(placement.nodes()::get)
            .filter(this::isPermitted)
            .map(pool::of)
            .filter(endpoint -> endpoint.isReady() || missed())
            .toList();
    return usable.isEmpty()
        ? Optional.empty()
        : Optional.of(usable.get(Math.floorMod(engine.pool().position(busy), usable.size())));
  }

  /** Returns a key's first replica if it is a leader that the client can use. */
  private Optional<Endpoint> leader(Placement placement, Key key, Predicate<Integer> isCandidate) {
    if (!placement.firstLeads()) {
      return Optional.empty();
    }
    return placement
        .replicas(key)
        .findFirst()
        .filter(isCandidate)
        .map(placement.nodes()::get)
        .filter(this::isPermitted)
        .map(engine.pool()::of)
        .filter(Endpoint::mayLead);
  }

  private boolean isPermitted(PlacementNode node) {
    return (mode == Mode.ALL_NODES || node.hasIdentity() || isSeed(node, engine.pool().seeds()))
        && engine.pool().regions().allows(node.getAddress());
  }

  /**
   * Keeps a linearizable bucket's table fresh. A transaction reports no map version, and leaders
   * can change without a new one.
   */
  void wroteLinearizable(Key key) {
    if (mode == Mode.OFF || linearizableWrites.incrementAndGet() < LINEARIZABLE_WRITES_MIN) {
      return;
    }
    Table table = table(key.place().bucket());
    if (table.placement == null
        || System.nanoTime() - table.fetchedNanos > IDENTITIES_LIFETIME_NANOS) {
      table.refresh();
    }
  }

  /** Notes that a candidate is unusable, and returns false. */
  private boolean missed() {
    discovery.missed();
    return false;
  }

  private static boolean isSeed(PlacementNode node, List<Endpoint> seeds) {
    return seeds.stream().anyMatch(seed -> seed.address().equals(node.getAddress()));
  }

  /**
   * Returns a key's replicas if the client has enough calls in flight to batch them on all members.
   * Otherwise, returns a few evenly spaced members, starting at {@code offset}. A client that has
   * no batches to lose prefers the replicas among those.
   */
  static List<Integer> candidates(
      List<Integer> replicas, int members, int inFlight, int listed, int offset) {
    if (3 * inFlight >= Batcher.CALLS_MIN * members) {
      return replicas;
    }
    boolean quiet = inFlight < Batcher.CALLS_MIN;
    int count = Math.min(members, quiet ? Math.max(MEMBERS_WHEN_QUIET, listed) : MEMBERS_WHEN_BUSY);
    List<Integer> few =
        IntStream.range(0, count)
            .mapToObj(at -> (offset + at * members / count) % members)
            .toList();
    List<Integer> near = replicas.stream().filter(node -> quiet && few.contains(node)).toList();
    return near.isEmpty() ? few : near;
  }

  /**
   * Returns true if each listed endpoint is the advertised address of exactly one node. Any other
   * address may belong to a load balancer, which routing would starve of requests.
   */
  private boolean identifiesSeeds(Placement placement) {
    List<Endpoint> seeds = engine.pool().seeds();
    return seeds.size() > 1
        && seeds.stream()
            .allMatch(
                seed -> placement.nodeAddresses().filter(seed.address()::equals).count() == 1);
  }

  /** Returns the key's first replica whose channel is connected or has just started connecting. */
  private Optional<Endpoint> firstReplica(Key key, boolean toLeader) {
    Placement placement = table(key.place().bucket()).placement;
    if (placement == null) {
      return Optional.empty();
    }
    Optional<Endpoint> leader = toLeader ? leader(placement, key, node -> true) : Optional.empty();
    if (leader.isPresent()) {
      return leader;
    }
    return placement
        .replicas(key)
        .map(placement.nodes()::get)
        .filter(this::isPermitted)
        .map(engine.pool()::of)
        .filter(
            endpoint ->
                (endpoint.isUsable(System.nanoTime())
                        && endpoint.isVerified()
                        && !endpoint.health().isEjected())
                    || missed())
        .findFirst();
  }

  /** Refreshes the table if a response reports a different map version, or if it has expired. */
  void observe(Key key, long topologyEpoch) {
    Table table = mode == Mode.OFF ? null : tables.get(key.place().bucket());
    if (table == null) {
      return;
    }
    Placement placement = table.placement;
    boolean differs = placement == null || placement.topologyEpoch() != topologyEpoch;
    boolean expired =
        placement != null
            && placement.discovers()
            && System.nanoTime() - table.fetchedNanos > IDENTITIES_LIFETIME_NANOS;
    if (expired || topologyEpoch != 0 && differs) {
      table.refresh();
    }
  }

  /** Returns a bucket's placement table, fetching it if necessary. */
  CompletableFuture<Placement> placement(String bucket) {
    Table table = table(bucket);
    Placement known = table.placement;
    return known != null ? CompletableFuture.completedFuture(known) : table.fetch();
  }

  boolean isOff() {
    return mode == Mode.OFF;
  }

  /** Fetches a bucket's placement table, even if it is cached. */
  CompletableFuture<Placement> refresh(String bucket) {
    return table(bucket).fetch();
  }

  private CompletableFuture<Placement> request(String bucket, List<String> endpoints) {
    GetPlacementRequest request =
        GetPlacementRequest.newBuilder().setBucket(bucket).addAllEndpoints(endpoints).build();
    // Use the root gRPC context, because the caller's context may be canceled before the response
    // arrives.
    return Blocking.begin(
        Context.ROOT,
        () ->
            engine.read(
                TopologyServiceGrpc.getGetPlacementMethod(),
                request,
                Optional.empty(),
                Placement::of));
  }

  /**
   * If the cluster has offered its members before but no longer does, one of the endpoints has
   * probably left it. This method then asks again, and lists the current members.
   */
  private CompletableFuture<Placement> askAgainIfStale(String bucket, Placement table) {
    List<PlacementNode> known = engine.pool().members();
    List<String> near =
        table.nodes().stream()
            .filter(node -> !known.isEmpty() && node.getRegion().equals(known.get(0).getRegion()))
            .map(PlacementNode::getAddress)
            .toList();
    if (mode != Mode.AUTO || table.discovers() || near.isEmpty()) {
      return CompletableFuture.completedFuture(table);
    }
    return request(bucket, near);
  }

  private void forgetNodesThatLeft() {
    engine
        .pool()
        .retain(
            tables.values().stream()
                .map(table -> table.placement)
                .filter(Objects::nonNull)
                .flatMap(Placement::nodeAddresses)
                .collect(Collectors.toSet()));
  }

  private Table table(String bucket) {
    Table known = tables.get(bucket);
    if (known != null) {
      return known;
    }
    Table table = new Table(bucket);
    Table other = tables.putIfAbsent(bucket, table);
    if (other != null) {
      return other;
    }
    table.fetch();
    return table;
  }

  /** The cached placement table of one bucket. */
  private final class Table {
    private final String bucket;
    private volatile Placement placement;
    private volatile boolean identifiesSeeds;
    private CompletableFuture<Placement> fetching = new CompletableFuture<>();
    private boolean started;
    private volatile long fetchedNanos;

    Table(String bucket) {
      this.bucket = bucket;
    }

    /** Fetches the table unless the previous fetch started too recently. */
    synchronized void refresh() {
      boolean backsOff = mode == Mode.AUTO && fetching.isCompletedExceptionally();
      if (System.nanoTime() - fetchedNanos >= (backsOff ? FAILED_LOOKUP_NANOS : REFRESH_NANOS)) {
        fetch();
      }
    }

    /**
     * Fetches the table unless a fetch is in flight. If the fetch fails, the previous table stays
     * in use.
     */
    synchronized CompletableFuture<Placement> fetch() {
      if (!started || fetching.isDone()) {
        started = true;
        fetchedNanos = System.nanoTime();
        fetching = new CompletableFuture<>();
        CompletableFuture<Placement> future = fetching;
        List<String> listed =
            mode == Mode.AUTO
                ? engine.pool().seeds().stream().map(Endpoint::address).toList()
                : List.of();
        request(bucket, listed)
            .thenCompose(table -> askAgainIfStale(bucket, table))
            .whenComplete((table, error) -> fetched(future, table, HeldLock.cause(error)));
      }
      // Return a copy so that one caller can't cancel the fetch for the others.
      return fetching.copy();
    }

    private void fetched(CompletableFuture<Placement> future, Placement table, Throwable error) {
      if (error == null) {
        identifiesSeeds = identifiesSeeds(table);
        placement = table;
        engine.pool().regions().learn(table.nodes());
        engine
            .pool()
            .setMembers(table.nodes().stream().filter(PlacementNode::hasIdentity).toList());
        forgetNodesThatLeft();
        if (mode == Mode.AUTO) {
          discovery.observe(table);
        }
        future.complete(table);
      } else {
        future.completeExceptionally(error);
      }
    }
  }
}
