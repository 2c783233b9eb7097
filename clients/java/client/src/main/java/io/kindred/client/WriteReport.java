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
 */
public record WriteReport(
    Optional<Consistency> achieved,
    int acked,
    int hinted,
    int synced,
    boolean replayed,
    String coordinator,
    long topologyEpoch) {}
