package io.kindred.client;

/**
 * How many of a key's N replicas must respond. A read that waits for R replicas is guaranteed to
 * see an earlier write that waited for W replicas if R + W is greater than N.
 */
public enum Consistency {
  /** One replica, or one durable hint if no replica is up. Valid only for writes. */
  ANY,
  /** One replica. */
  ONE,
  /** Two replicas. */
  TWO,
  /** Three replicas. */
  THREE,
  /** A majority. Reads at this level or higher repair stale replicas before returning. */
  QUORUM,
  /** All N replicas. */
  ALL,
  /** One replica in the coordinator's data center. */
  LOCAL_ONE,
  /** A majority of the replicas in the coordinator's data center. */
  LOCAL_QUORUM,
  /** A majority of the replicas in every data center. */
  EACH_QUORUM,
  /** The level that linearizable buckets always use. Other buckets don't support it. */
  LINEARIZABLE
}
