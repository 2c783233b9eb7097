package io.kindred.client;

import io.grpc.Context;
import io.kindred.v1.GetPlacementRequest;
import io.kindred.v1.GetPlacementResponse;
import io.kindred.v1.TopologyServiceGrpc;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.stream.Collectors;

/**
 * Routes each request to a replica of its key, which saves a hop. Fetches a bucket's placement
 * table on first use, and again (at most once per second) when a response reports a different map
 * version. Falls back to any node if the table is not loaded or no replica is connected.
 */
final class DirectRouting {

  private static final long REFRESH_NANOS = 1_000_000_000L;

  private final Engine engine;
  private final Map<String, Table> tables = new ConcurrentHashMap<>();

  DirectRouting(Engine engine) {
    this.engine = engine;
  }

  /** Returns the key's first replica whose channel is connected or has just started connecting. */
  Optional<Endpoint> replica(Key key) {
    Placement placement = table(key.place().bucket()).placement;
    if (placement == null) {
      return Optional.empty();
    }
    return placement.replicaAddresses(key).stream()
        .map(address -> engine.pool().at(address))
        .filter(endpoint -> endpoint.isUsable(System.nanoTime()))
        .findFirst();
  }

  /** Refreshes the table if a response reports a different map version. */
  void observe(String bucket, long topologyEpoch) {
    Table table = table(bucket);
    Placement placement = table.placement;
    boolean differs = placement == null || placement.topologyEpoch() != topologyEpoch;
    if (topologyEpoch != 0 && differs && table.mayRefresh()) {
      table.fetch();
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
    private CompletableFuture<Placement> fetching = new CompletableFuture<>();
    private boolean started;
    private long fetchedNanos;

    Table(String bucket) {
      this.bucket = bucket;
    }

    synchronized boolean mayRefresh() {
      return System.nanoTime() - fetchedNanos >= REFRESH_NANOS;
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
        placement = table;
        forgetNodesThatLeft();
        future.complete(table);
      } else {
        future.completeExceptionally(error);
      }
    }
  }
}
