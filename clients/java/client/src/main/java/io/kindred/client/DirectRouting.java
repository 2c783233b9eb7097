package io.kindred.client;

import io.grpc.Context;
import io.kindred.v1.GetPlacementRequest;
import io.kindred.v1.GetPlacementResponse;
import io.kindred.v1.TopologyServiceGrpc;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;

/**
 * Routes each request to a replica of its key, which saves a hop. Fetches a bucket's placement
 * table on first use, and again (at most once per second) when a response reports a different map
 * version. Falls back to any node if the table is not loaded or no replica is connected.
 */
final class DirectRouting {

  private static final long REFRESH_NANOS = 1_000_000_000L;

  /** Among listed endpoints, routing only starts under load, so a short program does no lookup. */
  static final int REQUESTS_PER_LOOKUP = 256;

  private static final long FAILED_LOOKUP_NANOS = 60_000_000_000L;

  /** The nodes that requests can be routed to. */
  enum Mode {
    OFF,
    /** Only the endpoints that the program listed. */
    LISTED,
    ALL_NODES
  }

  private final Engine engine;
  private final Mode mode;
  private final AtomicInteger misses = new AtomicInteger();
  private final Map<String, Table> tables = new ConcurrentHashMap<>();

  DirectRouting(Engine engine, Mode mode) {
    this.engine = engine;
    this.mode = mode == Mode.LISTED && engine.pool().seeds().size() < 2 ? Mode.OFF : mode;
    // A table lists only the replicas in one region.
    engine.pool().regions().onSwitch().add(tables::clear);
  }

  /** Returns the endpoint for a first attempt, or empty if any endpoint will do. */
  Optional<Endpoint> replica(Key key, boolean busy) {
    return switch (mode) {
      case OFF -> Optional.empty();
      case LISTED -> listedReplica(key, busy);
      case ALL_NODES -> firstReplica(key);
    };
  }

  /** Picks a connected replica in round-robin order, so that a hot key doesn't load one node. */
  private Optional<Endpoint> listedReplica(Key key, boolean busy) {
    String bucket = key.place().bucket();
    Table table = tables.get(bucket);
    Placement placement = table == null ? null : table.placement;
    if (placement == null) {
      if (misses.incrementAndGet() % REQUESTS_PER_LOOKUP == 0) {
        table(bucket).refresh();
      }
      return Optional.empty();
    }
    if (!table.identifiesSeeds || placement.isEveryNodeAReplica()) {
      return Optional.empty();
    }
    List<String> replicas = placement.replicaAddresses(key);
    List<Endpoint> usable =
        engine.pool().seeds().stream()
            .filter(seed -> replicas.contains(seed.address()))
            .filter(Endpoint::isReady)
            .toList();
    return usable.isEmpty()
        ? Optional.empty()
        : Optional.of(usable.get(Math.floorMod(engine.pool().position(busy), usable.size())));
  }

  /**
   * Returns true if each listed endpoint is the advertised address of exactly one node. Any other
   * address may belong to a load balancer, which routing would starve of requests.
   */
  private boolean identifiesSeeds(Placement placement) {
    return engine.pool().seeds().stream()
        .allMatch(seed -> placement.nodeAddresses().filter(seed.address()::equals).count() == 1);
  }

  /** Returns the key's first replica whose channel is connected or has just started connecting. */
  private Optional<Endpoint> firstReplica(Key key) {
    Placement placement = table(key.place().bucket()).placement;
    if (placement == null) {
      return Optional.empty();
    }
    return placement.replicaAddresses(key).stream()
        .filter(engine.pool().regions()::allows)
        .map(address -> engine.pool().at(address))
        .filter(endpoint -> endpoint.isUsable(System.nanoTime()) && !endpoint.health().isEjected())
        .findFirst();
  }

  /** Refreshes the table if a response reports a different map version. */
  void observe(Key key, long topologyEpoch) {
    Table table = mode == Mode.OFF ? null : tables.get(key.place().bucket());
    if (table == null) {
      return;
    }
    Placement placement = table.placement;
    boolean differs = placement == null || placement.topologyEpoch() != topologyEpoch;
    if (topologyEpoch != 0 && differs) {
      table.refresh();
    }
  }

  /** Returns a bucket's placement table, fetching it if necessary. */
  CompletableFuture<Placement> placement(String bucket) {
    Table table = table(bucket);
    Placement known = table.placement;
    return known != null ? CompletableFuture.completedFuture(known) : table.fetch();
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
    private long fetchedNanos;

    Table(String bucket) {
      this.bucket = bucket;
    }

    /** Fetches the table unless the previous fetch started too recently. */
    synchronized void refresh() {
      boolean backsOff = mode == Mode.LISTED && fetching.isCompletedExceptionally();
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
        // Use the root gRPC context, because the caller's context may be canceled before the
        // response arrives.
        Context.ROOT.run(
            () ->
                engine
                    .<GetPlacementRequest, GetPlacementResponse, Placement>read(
                        TopologyServiceGrpc.getGetPlacementMethod(),
                        GetPlacementRequest.newBuilder().setBucket(bucket).build(),
                        Optional.empty(),
                        Placement::of)
                    .whenComplete((table, error) -> fetched(future, table, error)));
      }
      // Return a copy so that one caller can't cancel the fetch for the others.
      return fetching.copy();
    }

    private void fetched(CompletableFuture<Placement> future, Placement table, Throwable error) {
      if (error == null) {
        identifiesSeeds = identifiesSeeds(table);
        placement = table;
        forgetNodesThatLeft();
        future.complete(table);
      } else {
        future.completeExceptionally(error);
      }
    }
  }
}
