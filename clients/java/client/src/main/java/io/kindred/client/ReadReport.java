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
 */
public record ReadReport(
    Optional<Consistency> achieved,
    int replicasAsked,
    int replicasAnswered,
    int replicasAgreed,
    boolean repairStarted,
    String coordinator,
    long topologyEpoch) {}
