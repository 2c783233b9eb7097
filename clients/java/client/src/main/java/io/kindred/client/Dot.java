package io.kindred.client;

import java.io.Serializable;

/**
 * The unique identifier of one write.
 *
 * @param replica the random store ID of the replica that created the version
 * @param epoch the replica's epoch, which changes whenever the replica may have lost some of its
 *     own writes
 * @param counter the sequence number of the write for this key, replica and epoch, starting at 1
 */
public record Dot(long replica, long epoch, long counter) implements Comparable<Dot>, Serializable {

  @Override
  public int compareTo(Dot other) {
    int byReplica = Long.compare(replica, other.replica);
    if (byReplica != 0) {
      return byReplica;
    }
    int byEpoch = Long.compare(epoch, other.epoch);
    return byEpoch != 0 ? byEpoch : Long.compare(counter, other.counter);
  }

  @Override
  public String toString() {
    return Long.toHexString(replica) + ":" + epoch + ":" + counter;
  }
}
