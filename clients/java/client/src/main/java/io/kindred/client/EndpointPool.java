package io.kindred.client;

import io.grpc.ClientInterceptor;
import io.grpc.ConnectivityState;
import io.grpc.ManagedChannel;
import io.grpc.Status;
import io.kindred.v1.PlacementNode;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ScheduledExecutorService;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicLong;

/**
 * Holds a client's endpoints, one per address. Selects connected endpoints round-robin and skips
 * broken and ejected ones as long as there is an alternative.
 */
final class EndpointPool {

  /** How many consecutive calls a busy client sends to one endpoint. */
  static final int RUN_CALLS = 128;

  /** The number of members that a client tries when none of its endpoints is reachable. */
  private static final int FALLBACKS_MAX = 16;

  private final List<Endpoint> listed;
  private final ClusterChoice cluster;
  private final Regions regions;
  private final Monitor monitor;

  /** The seeds and the discovered nodes. */
  private final Map<String, Endpoint> byAddress = new ConcurrentHashMap<>();

  private final Connector connector;
  private final ScheduledExecutorService timer;
  private final AtomicLong cursor = new AtomicLong();
  private volatile boolean closed;

  /** The members that the cluster has last offered, in random order. */
  private volatile List<PlacementNode> members = List.of();

  EndpointPool(List<String> addresses, Connector connector, ScheduledExecutorService timer) {
    this.connector = connector;
    this.timer = timer;
    List<String> distinct = addresses.stream().distinct().toList();
    this.cluster =
        new ClusterChoice(
            distinct,
            address -> at(address).channel(),
            () -> regions().publish(),
            () -> regions().onSwitch().forEach(Runnable::run));
    this.listed = distinct.stream().map(this::at).toList();
    this.regions = new Regions(listed, cluster);
    this.monitor = new Monitor(this, timer);
  }

  Monitor monitor() {
    return monitor;
  }

  boolean isClosed() {
    return closed;
  }

  List<PlacementNode> members() {
    return members;
  }

  void setMembers(List<PlacementNode> offered) {
    List<PlacementNode> shuffled = new ArrayList<>(offered);
    Collections.shuffle(shuffled);
    members = List.copyOf(shuffled);
  }

  boolean hasSeveral() {
    return byAddress.size() > 1;
  }

  ClusterChoice cluster() {
    return cluster;
  }

  Regions regions() {
    return regions;
  }

  /** Returns the endpoint for an address, creating it if necessary. */
  Endpoint at(String address) {
    Endpoint endpoint = findOrCreate(address);
    if (closed) {
      // Routing can discover a member while the client closes. It would otherwise reconnect
      // forever.
      endpoint.close(ManagedChannel::shutdownNow);
    }
    return endpoint;
  }

  private Endpoint findOrCreate(String address) {
    return byAddress.computeIfAbsent(
        address,
        name -> {
          ExpectedIdentity expected = new ExpectedIdentity();
          List<ClientInterceptor> destination = List.of(expected, cluster.interceptor(name));
          if (!byAddress.isEmpty()) {
            cluster.enable();
          }
          return new Endpoint(
              name,
              expected,
              received -> connector.forCalls(name, destination, received),
              () -> connector.forStreams(name, destination),
              timer);
        });
  }

  /** Returns the endpoint of a node in a placement table, which must prove its identity. */
  Endpoint of(PlacementNode node) {
    Endpoint endpoint = at(node.getAddress());
    if (node.hasIdentity() && !listed.contains(endpoint)) {
      endpoint.expect(node.getIdentity());
    }
    return endpoint;
  }

  /**
   * Closes discovered endpoints that are not in the given set. In-flight calls can still finish.
   */
  void retain(Set<String> addresses) {
    for (Endpoint endpoint : byAddress.values()) {
      if (!addresses.contains(endpoint.address()) && !listed.contains(endpoint)) {
        byAddress.remove(endpoint.address());
        endpoint.close(ManagedChannel::shutdown);
      }
    }
  }

  /**
   * Returns the next seed in round-robin order. If no seed is connected (for example, because the
   * seeds left the cluster), returns any discovered node.
   *
   * @param last the previous attempt's endpoint, which is reused only as a last resort, or null
   */
  Endpoint next(Endpoint last) {
    return next(last, false);
  }

  /** Like {@link #next(Endpoint)}, but rotates in runs if the client is busy. */
  Endpoint next(Endpoint last, boolean busy) {
    if (closed) {
      throw Status.UNAVAILABLE.withDescription("the client is closed").asRuntimeException();
    }
    List<Endpoint> seeds = seeds();
    if (seeds.isEmpty()) {
      throw Status.UNAVAILABLE.withDescription(regions.problem()).asRuntimeException();
    }
    long start = position(busy);
    Endpoint connecting = null;
    Endpoint ejected = null;
    Endpoint slow = null;
    Endpoint any = null;
    for (int i = 0; i < seeds.size(); i++) {
      Endpoint endpoint = seeds.get(Math.floorMod(start + i, seeds.size()));
      if (endpoint == last) {
        continue;
      }
      ConnectivityState state = endpoint.connect();
      if (endpoint.health().isEjected()) {
        ejected = state == ConnectivityState.READY ? endpoint : ejected;
        slow = state == ConnectivityState.READY && endpoint.mayLead() ? endpoint : slow;
        // Skip its place in the rotation, or the next endpoint would get all of its calls.
        cursor.addAndGet(RUN_CALLS);
      } else if (state == ConnectivityState.READY) {
        return endpoint;
      } else if (connecting == null && state != ConnectivityState.TRANSIENT_FAILURE) {
        connecting = endpoint;
      }
      any = any == null ? endpoint : any;
    }
    if (last != null && slow != null) {
      // A node stays ejected for a while after its restart, so during a rolling restart, the
      // draining node can be the only one that isn't.
      return slow;
    }
    if (last != null && regions.allows(last.address()) && last.isReady()) {
      return last;
    }
    for (Endpoint learned : byAddress.values()) {
      if (learned != last && regions.allows(learned.address()) && learned.isReady()) {
        return learned;
      }
    }
    // The members may have replaced all seeds.
    members.stream()
        .filter(node -> regions.allows(node.getAddress()))
        .limit(FALLBACKS_MAX)
        .forEach(this::of);
    if (connecting != null) {
      return connecting;
    }
    if (ejected != null) {
      return ejected;
    }
    return any != null ? any : last;
  }

  /**
   * Returns the round-robin position for a call. A busy client rotates in runs, because spreading
   * each burst of calls over all endpoints would make every batch smaller.
   */
  long position(boolean busy) {
    return cursor.getAndAdd(busy ? 1 : RUN_CALLS) / RUN_CALLS;
  }

  /**
   * Returns the usable seed with the fewest streams, because each node limits its watches. To keep
   * the counts accurate, hold this object's lock until you have leased a connection.
   *
   * @param failed the endpoints to avoid
   * @param last the previous attempt's endpoint, or null
   * @param random whether to break ties randomly, so that clients with one watch each don't all use
   *     the same node
   */
  Endpoint leastBusy(Set<Endpoint> failed, Endpoint last, boolean random) {
    Endpoint next = next(last);
    long now = System.nanoTime();
    // The first of equal elements wins.
    List<Endpoint> candidates = new ArrayList<>(seeds());
    if (random) {
      Collections.shuffle(candidates);
      candidates.add(next);
    } else {
      candidates.add(0, next);
    }
    Comparator<Endpoint> byStreams = Comparator.comparingInt(one -> one.streams().streams());
    // A stream that resumes shouldn't wait for a connection.
    return candidates.stream()
        .filter(endpoint -> !failed.contains(endpoint) && endpoint.isUsable(now))
        .filter(endpoint -> !endpoint.health().isEjected())
        .min(byStreams.thenComparing(endpoint -> last != null && !endpoint.isReady()))
        .orElse(next);
  }

  /** Returns the endpoints that the program listed, limited to the client's cluster and region. */
  List<Endpoint> seeds() {
    return regions.active();
  }

  /** Returns the endpoints that the program didn't list. */
  List<Endpoint> discovered() {
    return byAddress.values().stream().filter(one -> !listed.contains(one)).toList();
  }

  List<Endpoint> all() {
    return byAddress.values().stream()
        .filter(one -> one.isVerified() && regions.allows(one.address()))
        .toList();
  }

  void close() {
    closed = true;
    byAddress.values().forEach(endpoint -> endpoint.close(ManagedChannel::shutdownNow));
    // The channels share one deadline, because a cluster can have hundreds of blocked members.
    long deadlineNanos = System.nanoTime() + TimeUnit.SECONDS.toNanos(1);
    boolean interrupted = false;
    for (Endpoint endpoint : byAddress.values()) {
      try {
        endpoint
            .channel()
            .awaitTermination(deadlineNanos - System.nanoTime(), TimeUnit.NANOSECONDS);
      } catch (InterruptedException e) {
        interrupted = true;
        break;
      }
    }
    if (interrupted) {
      Thread.currentThread().interrupt();
    }
  }
}
