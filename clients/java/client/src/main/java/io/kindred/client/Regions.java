package io.kindred.client;

import io.grpc.ConnectivityState;
import io.grpc.Context;
import io.grpc.stub.StreamObserver;
import io.kindred.client.FailoverPolicy.NodeHealth;
import io.kindred.v1.GetTopologyRequest;
import io.kindred.v1.GetTopologyResponse;
import io.kindred.v1.Node;
import io.kindred.v1.PlacementNode;
import io.kindred.v1.RegionLag;
import io.kindred.v1.RegionStatus;
import io.kindred.v1.TopologyServiceGrpc;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.function.BiConsumer;
import java.util.stream.Collectors;
import java.util.stream.Stream;

/** Learns the region of each endpoint, and keeps a client that has a region within it. */
final class Regions {

  private static final Duration PROBE_INTERVAL = Duration.ofMillis(500);
  private static final Duration PROBE_TIMEOUT = Duration.ofSeconds(1);

  private final List<Endpoint> listed;
  private final ClusterChoice cluster;

  /** The region of each known address. It is empty for a node of a cluster without regions. */
  private final Map<String, String> regionOf = new ConcurrentHashMap<>();

  /** Why the last probe of an address failed. */
  private final Map<String, String> problems = new ConcurrentHashMap<>();

  /** The configured regions that the client hasn't warned about. */
  private final List<String> unreported = new ArrayList<>();

  private final Set<Runnable> onSwitch = ConcurrentHashMap.newKeySet();

  /** Null if the client has no region. */
  private volatile String current;

  private volatile List<Endpoint> active;
  private volatile boolean pending;
  private volatile boolean seen;
  private FailoverPolicy policy;

  Regions(List<Endpoint> listed, ClusterChoice cluster) {
    this.cluster = cluster;
    this.listed = listed;
    this.active = listed;
  }

  /** Restricts the client to the first region, with failover to the others. */
  void restrict(List<String> names, Engine engine, BiConsumer<String, String> notify) {
    synchronized (this) {
      policy = new FailoverPolicy(names);
      unreported.addAll(names);
      publish();
    }
    Context.ROOT.run(() -> probeAll(names.size() > 1, engine, notify));
  }

  Optional<String> current() {
    return Optional.ofNullable(current);
  }

  /** Returns the listed endpoints that calls may use. */
  List<Endpoint> active() {
    return active;
  }

  /** Returns false if the client is using a cluster or a region that the address isn't in. */
  boolean allows(String address) {
    String region = current;
    return (region == null || region.equals(regionOf.get(address))) && cluster.allows(address);
  }

  /** Records the regions of members, which may have joined after the last probe. */
  void learn(List<PlacementNode> nodes) {
    nodes.stream()
        .filter(PlacementNode::hasRegion)
        .forEach(node -> regionOf.put(node.getAddress(), node.getRegion()));
  }

  /** Returns true if the client is still learning the regions, or is about to switch. */
  boolean isPending() {
    return pending;
  }

  /** Returns true if the options or a read have shown that the cluster has regions. */
  boolean exist() {
    return seen || current != null;
  }

  void seen() {
    if (!seen) {
      seen = true;
    }
  }

  /**
   * Returns the tasks that drop whatever belongs to the previous region or cluster. Callers add to
   * it.
   */
  Set<Runnable> onSwitch() {
    return onSwitch;
  }

  /** Blocks while {@link #isPending} is true. An interruption ends the wait and stays set. */
  void await(Duration limit) {
    if (!pending) {
      return;
    }
    long deadline = System.nanoTime() + limit.toNanos();
    synchronized (this) {
      try {
        while (pending && deadline - System.nanoTime() > 0) {
          TimeUnit.NANOSECONDS.timedWait(this, deadline - System.nanoTime());
        }
      } catch (InterruptedException e) {
        Thread.currentThread().interrupt();
      }
    }
  }

  /** Explains that the current region has no endpoint. */
  String problem() {
    return listed.stream()
        .map(Endpoint::address)
        .map(
            address -> {
              String text =
                  regionOf.getOrDefault(address, problems.getOrDefault(address, "no response"));
              return address + ": " + (text.isEmpty() ? "no region" : text);
            })
        .collect(Collectors.joining("; ", "no endpoint is in region \"" + current + "\" (", ")"));
  }

  /**
   * Returns where to retry a CRDT update that {@code origin} may have applied. Another region could
   * miss that attempt, so the result is {@code wanted} only if that endpoint is known to be in the
   * same region, or if the cluster has no regions.
   */
  CompletableFuture<Endpoint> near(Endpoint origin, Endpoint wanted, Duration timeout) {
    if (wanted == origin || !of(wanted).isEmpty()) {
      return CompletableFuture.completedFuture(neighbor(origin, wanted));
    }
    return probe(wanted, timeout)
        .thenApply(
            health ->
                health.filter(node -> node.region().isEmpty()).isPresent()
                    ? wanted
                    : neighbor(origin, wanted));
  }

  private Endpoint neighbor(Endpoint origin, Endpoint wanted) {
    String region = of(origin);
    return Stream.concat(Stream.of(wanted), listed.stream())
        .filter(one -> one != origin && !region.isEmpty() && region.equals(of(one)))
        .filter(one -> cluster.allows(one.address()) && one.connect() == ConnectivityState.READY)
        .findFirst()
        .orElse(origin);
  }

  private String of(Endpoint endpoint) {
    return regionOf.getOrDefault(endpoint.address(), "");
  }

  private void probeAll(boolean failsOver, Engine engine, BiConsumer<String, String> notify) {
    // Without failover, only the regions matter, and a node's region never changes.
    List<CompletableFuture<Optional<NodeHealth>>> probes =
        listed.stream()
            .filter(one -> failsOver || of(one).isEmpty())
            .map(one -> probe(one, PROBE_TIMEOUT))
            .toList();
    if (probes.isEmpty()) {
      return;
    }
    CompletableFuture.allOf(probes.toArray(CompletableFuture<?>[]::new))
        .thenRun(
            () -> {
              String from = current;
              String to = observe(probes.stream().flatMap(probe -> probe.join().stream()).toList());
              boolean open =
                  engine.later(
                      PROBE_INTERVAL, Context.ROOT, () -> probeAll(failsOver, engine, notify));
              if (open && !to.equals(from)) {
                onSwitch.forEach(Runnable::run);
                engine.execute(() -> notify.accept(from, to));
              }
            });
  }

  private synchronized String observe(List<NodeHealth> nodes) {
    policy.observe(TimeUnit.NANOSECONDS.toMillis(System.nanoTime()), nodes);
    publish();
    return current;
  }

  /** Updates the endpoints that calls may use. */
  synchronized void publish() {
    current = policy == null ? null : policy.region();
    active = listed.stream().filter(one -> allows(one.address())).toList();
    if (policy == null) {
      return;
    }
    boolean learning = listed.stream().anyMatch(one -> !regionOf.containsKey(one.address()));
    pending = policy.isSwitching() || (active.isEmpty() && learning);
    notifyAll();
  }

  private CompletableFuture<Optional<NodeHealth>> probe(Endpoint endpoint, Duration timeout) {
    CompletableFuture<Optional<NodeHealth>> health = new CompletableFuture<>();
    StreamObserver<GetTopologyResponse> observer =
        new StreamObserver<>() {
          @Override
          public void onNext(GetTopologyResponse response) {
            health.complete(Optional.of(learn(endpoint, response)));
          }

          @Override
          public void onError(Throwable error) {
            problems.put(endpoint.address(), String.valueOf(error.getMessage()));
            onCompleted();
          }

          @Override
          public void onCompleted() {
            health.complete(Optional.empty());
          }
        };
    try {
      TopologyServiceGrpc.newStub(endpoint.channel())
          .withDeadlineAfter(timeout.toNanos(), TimeUnit.NANOSECONDS)
          .getTopology(GetTopologyRequest.getDefaultInstance(), observer);
    } catch (RuntimeException e) {
      observer.onError(e);
    }
    return health;
  }

  private synchronized NodeHealth learn(Endpoint endpoint, GetTopologyResponse response) {
    reportUnknown(response.getTopology().getNodesList());
    for (Node node : response.getTopology().getNodesList()) {
      // What an endpoint says about itself takes precedence, because nodes may advertise addresses
      // such as 127.0.0.1.
      if (!node.getDatacenter().isEmpty()
          && regionOf.getOrDefault(node.getAddress(), "").isEmpty()) {
        regionOf.put(node.getAddress(), node.getDatacenter());
      }
    }
    RegionStatus status = response.getRegionStatus();
    regionOf.put(endpoint.address(), status.getRegion());
    publish();
    long lagMillis = status.getLagsList().stream().mapToLong(Regions::millis).max().orElse(0);
    return new NodeHealth(status.getRegion(), status.getReady(), lagMillis);
  }

  /** An unknown name may be a typo, but it may also be a removed region, so this only warns. */
  private void reportUnknown(List<Node> nodes) {
    if (nodes.isEmpty()) {
      return;
    }
    List<String> known =
        nodes.stream()
            .map(Node::getDatacenter)
            .filter(name -> !name.isEmpty())
            .distinct()
            .sorted()
            .toList();
    String regions =
        known.isEmpty()
            ? "the cluster has no regions"
            : "the regions are " + String.join(", ", known);
    for (String name : unreported) {
      if (!known.contains(name)) {
        String problem = "unknown region \"" + name + "\" (" + regions + ")";
        System.getLogger(KindredClient.class.getName())
            .log(System.Logger.Level.WARNING, problem + "; check the region and failover settings");
      }
    }
    unreported.retainAll(known);
  }

  private static long millis(RegionLag lag) {
    return lag.hasLag()
        ? Duration.ofSeconds(lag.getLag().getSeconds(), lag.getLag().getNanos()).toMillis()
        : Long.MAX_VALUE;
  }
}
