package io.kindred.client;

import java.util.Optional;

/**
 * Details of how a read was executed.
 *
 * @param achieved the level that was met, or empty if the request specified a replica count
 * @param replicasAsked how many replicas were contacted
 * @param replicasAnswered how many of those replicas responded
 * @param replicasAgreed how many of the responding replicas already had the returned state
 * @param repairStarted whether read repair was started for stale replicas
 * @param coordinator the ID of the node that coordinated the read
 * @param topologyEpoch the map version that was used to choose the replicas
 * @param region the region that local levels referred to, or empty without regions and for
 *     linearizable buckets
 */
public record ReadReport(
    Optional<Consistency> achieved,
    int replicasAsked,
    int replicasAnswered,
    int replicasAgreed,
    boolean repairStarted,
    String coordinator,
    long topologyEpoch,
    Optional<String> region) {

  /**
   * Creates an instance without a region.
   *
   * @param achieved see {@link #achieved()}
   * @param replicasAsked see {@link #replicasAsked()}
   * @param replicasAnswered see {@link #replicasAnswered()}
   * @param replicasAgreed see {@link #replicasAgreed()}
   * @param repairStarted see {@link #repairStarted()}
   * @param coordinator see {@link #coordinator()}
   * @param topologyEpoch see {@link #topologyEpoch()}
   */
  public ReadReport(
      Optional<Consistency> achieved,
      int replicasAsked,
      int replicasAnswered,
      int replicasAgreed,
      boolean repairStarted,
      String coordinator,
      long topologyEpoch) {
    this(
        achieved,
        replicasAsked,
        replicasAnswered,
        replicasAgreed,
        repairStarted,
        coordinator,
        topologyEpoch,
        Optional.empty());
  }
}
