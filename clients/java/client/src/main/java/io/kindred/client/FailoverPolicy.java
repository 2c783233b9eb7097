package io.kindred.client;

import java.util.List;

/**
 * Decides which region a client uses. Every client library runs the cases in
 * clients/conformance/failover-policy.json. Not thread-safe.
 */
final class FailoverPolicy {

  /**
   * The state of a node that responded to a probe.
   *
   * @param region the node's region, which is empty if the cluster has none
   * @param ready whether the node is ready for requests
   * @param lagMillis the largest replication lag, or the largest long if a lag is unproven
   */
  record NodeHealth(String region, boolean ready, long lagMillis) {}

  private static final long SWITCH_AFTER_MILLIS = 2_000;
  private static final long RETURN_AFTER_MILLIS = 60_000;
  private static final long LAG_MILLIS_MAX = 30_000;

  private final List<String> regions;
  private String region;
  private boolean switching;
  private Long downSince;
  private Long healthySince;

  /** Takes the home region, followed by the failover regions. */
  FailoverPolicy(List<String> regions) {
    this.regions = regions;
    this.region = regions.get(0);
  }

  String region() {
    return region;
  }

  /** Returns true if the current region has no ready node, and another is about to take over. */
  boolean isSwitching() {
    return switching;
  }

  /** Takes the responses to one round of probes. */
  void observe(long nowMillis, List<NodeHealth> nodes) {
    String home = regions.get(0);
    List<NodeHealth> ready = nodes.stream().filter(NodeHealth::ready).toList();
    List<String> usable =
        regions.stream()
            .filter(name -> ready.stream().anyMatch(node -> node.region().equals(name)))
            .toList();
    boolean lagging =
        ready.stream()
            .anyMatch(node -> node.region().equals(home) && node.lagMillis() >= LAG_MILLIS_MAX);
    if (lagging || !usable.contains(home)) {
      healthySince = null;
    } else if (healthySince == null) {
      healthySince = nowMillis;
    }
    if (downSince == null) {
      downSince = nowMillis;
    }
    if (healthySince != null && nowMillis - healthySince >= RETURN_AFTER_MILLIS) {
      region = home;
    } else if (!usable.isEmpty()
        && !usable.contains(region)
        && nowMillis - downSince >= SWITCH_AFTER_MILLIS) {
      region = usable.get(0);
    }
    // The two seconds don't run while no region is usable, because the client's own network may be
    // down.
    switching = !usable.isEmpty() && !usable.contains(region);
    if (!switching) {
      downSince = null;
    }
  }
}
