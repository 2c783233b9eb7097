package io.kindred.client;

/**
 * Why the server rejected or failed a request. Reasons are stable and more specific than gRPC
 * codes.
 */
public enum ErrorReason {
  /** The reason is missing or unknown to this client version. Use the gRPC code instead. */
  UNSPECIFIED,
  /** Too few replicas are up for the consistency level. Nothing was sent to them. */
  NOT_ENOUGH_REPLICAS,
  /** Too few replicas responded in time. */
  QUORUM_TIMEOUT,
  /** Too many replicas failed for the consistency level to be met. */
  REPLICA_FAILURE,
  /** No responding replica has the versions that the context covers. */
  CONTEXT_NOT_REACHED,
  /** The context is corrupt or too long, or belongs to another key or cluster. */
  CONTEXT_INVALID,
  /** The key has siblings, but the request, such as a touch, requires a single version. */
  CONFLICT,
  /** The key has reached its bucket's sibling limit. */
  TOO_MANY_SIBLINGS,
  /** The request ID was already used for a different write. */
  REQUEST_ID_REUSED,
  /** An argument exceeds its size limit. {@link ErrorDetail#field()} identifies the argument. */
  TOO_LARGE,
  /** The node is overloaded. */
  NODE_OVERLOADED,
  /** The node's disk is full. */
  DISK_FULL,
  /** The key has a value, and the write required it to be absent. */
  KEY_EXISTS,
  /** An argument is invalid. {@link ErrorDetail#field()} identifies the argument. */
  INVALID_REQUEST,
  /** The bucket does not exist. */
  BUCKET_UNKNOWN,
  /** The node is shutting down. */
  NODE_DRAINING,
  /** A disk operation failed, or the stored data is corrupt. */
  STORAGE_FAILED,
  /** A proxy retried a write that has no request ID. */
  RETRY_UNSAFE,
  /** The node has no operation with this ID. */
  OPERATION_UNKNOWN,
  /** An operation of this kind is already running on the node. */
  OPERATION_RUNNING,
  /** The key holds a CRDT and the operation requires a plain value, or vice versa. */
  TYPE_MISMATCH,
  /** The leader of a linearizable key changed during the write, which may have been applied. */
  CONTENTION,
  /** The retry came too late to determine whether the first attempt was applied. */
  REQUEST_FORGOTTEN,
  /**
   * The server no longer tracks this client's additions to a counter that was obtained from {@link
   * DataTypes#exactCounter()}.
   */
  WRITER_EXPIRED,
  /** The resume token is corrupt or belongs to another range or cluster. Restart without it. */
  RESUME_INVALID,
  /** The node isn't serving requests yet. Only the HTTP API returns this reason. */
  NOT_READY
}
