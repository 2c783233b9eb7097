package io.kindred.client;

import java.io.Serializable;

/**
 * A replica that failed to handle a request.
 *
 * @param nodeId the replica's node ID
 * @param reason why the replica failed
 */
public record ReplicaFailure(String nodeId, ErrorReason reason) implements Serializable {}
