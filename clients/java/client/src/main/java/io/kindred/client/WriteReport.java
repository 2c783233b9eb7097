package io.kindred.client;

import java.util.Optional;

/**
 * A write's replication status at the time of the response. Replication to all N replicas continues
 * afterward.
 *
 * @param achieved the level that was met, or empty if the request specified a replica count
 * @param acked how many replicas acknowledged the write
 * @param hinted how many hints for unavailable replicas were stored durably
 * @param synced how many of the acknowledging replicas had fsynced the write
 * @param replayed whether the server recognized the request ID and returned the result of an
 *     earlier attempt
 * @param coordinator the ID of the node that coordinated the write
 * @param topologyEpoch the map version that was used to choose the replicas
 * @param region the region that local levels referred to, or empty without regions and for
 *     linearizable buckets
 */
public record WriteReport(
    Optional<Consistency> achieved,
    int acked,
    int hinted,
    int synced,
    boolean replayed,
    String coordinator,
    long topologyEpoch,
    Optional<String> region) {

  /**
   * Creates an instance without a region.
   *
   * @param achieved see {@link #achieved()}
   * @param acked see {@link #acked()}
   * @param hinted see {@link #hinted()}
   * @param synced see {@link #synced()}
   * @param replayed see {@link #replayed()}
   * @param coordinator see {@link #coordinator()}
   * @param topologyEpoch see {@link #topologyEpoch()}
   */
  public WriteReport(
      Optional<Consistency> achieved,
      int acked,
      int hinted,
      int synced,
      boolean replayed,
      String coordinator,
      long topologyEpoch) {
    this(achieved, acked, hinted, synced, replayed, coordinator, topologyEpoch, Optional.empty());
  }
}
