package io.kindred.client;

import com.google.protobuf.ByteString;
import io.kindred.v1.GetPlacementResponse;
import io.kindred.v1.PlacementNode;
import java.nio.charset.StandardCharsets;
import java.util.List;
import java.util.Optional;
import java.util.stream.IntStream;
import java.util.stream.Stream;
import net.jpountz.xxhash.XXHash64;
import net.jpountz.xxhash.XXHashFactory;

/**
 * The placement table of one bucket. Computes a key's token, partition and replicas the same way as
 * the nodes. See docs/internals/placement.md.
 */
final class Placement {

  private static final String HASH = "xxh64";
  private static final XXHash64 XXH64 = XXHashFactory.safeInstance().hash64();

  private final long topologyEpoch;
  private final int partitionBits;
  private final int replication;
  private final List<PlacementNode> nodes;
  private final int[] replicas;
  private final boolean firstLeads;
  private final boolean discovers;
  private final String discoveryOffReason;
  private final boolean warnsAboutDiscovery;

  private Placement(GetPlacementResponse table) {
    topologyEpoch = table.getTopologyEpoch();
    partitionBits = table.getPartitionBits();
    replication = table.getReplication();
    nodes = table.getNodesList();
    firstLeads = table.getFirstLeads();
    discovers = nodes.stream().anyMatch(PlacementNode::hasIdentity);
    discoveryOffReason =
        table.hasDiscoveryOffReason()
            ? table.getDiscoveryOffReason()
            : "the cluster offers no members";
    warnsAboutDiscovery = table.getDiscoveryWarning();
    replicas = table.getHomesList().stream().mapToInt(Integer::intValue).toArray();
  }

  /**
   * Validates a table that a node returned.
   *
   * @throws IllegalArgumentException if the table is inconsistent or uses an unknown hash
   */
  static Placement of(GetPlacementResponse table) {
    if (!table.getHash().startsWith(HASH)) {
      throw new IllegalArgumentException("unknown hash " + table.getHash());
    }
    int bits = table.getPartitionBits();
    if (bits < 0 || bits > 16 || table.getReplication() < 1) {
      throw new IllegalArgumentException("invalid placement table");
    }
    if (table.getHomesCount() != (1 << bits) * table.getReplication()
        || table.getHomesList().stream()
            .anyMatch(node -> node < 0 || node >= table.getNodesCount())) {
      throw new IllegalArgumentException("inconsistent placement table");
    }
    return new Placement(table);
  }

  /**
   * Returns a key's ring position: the xxh64 of the bucket, a zero byte and the key. For a grouped
   * key, the input is the bucket, a 0x01 byte, the length of the group name as one byte, and the
   * group name.
   */
  static long token(Key key) {
    Place place = key.place();
    ByteString bucket = ByteString.copyFrom(place.bucket(), StandardCharsets.US_ASCII);
    ByteString rest =
        place.hasGroup()
            ? bytes(1, place.group().size()).concat(place.group())
            : bytes(0).concat(key.key().toByteString());
    byte[] name = bucket.concat(rest).toByteArray();
    return XXH64.hash(name, 0, name.length, 0);
  }

  private static ByteString bytes(int... values) {
    byte[] bytes = new byte[values.length];
    for (int i = 0; i < values.length; i++) {
      bytes[i] = (byte) values[i];
    }
    return ByteString.copyFrom(bytes);
  }

  /** Returns the top bits of a token. */
  static int partition(long token, int bits) {
    // Java treats a shift by 64 as a shift by 0.
    return bits == 0 ? 0 : (int) (token >>> (Long.SIZE - bits));
  }

  long topologyEpoch() {
    return topologyEpoch;
  }

  /** Returns true if each partition's first replica is its preferred leader. */
  boolean firstLeads() {
    return firstLeads;
  }

  boolean isEveryNodeAReplica() {
    return replication >= nodes.size();
  }

  Stream<String> nodeAddresses() {
    return nodes.stream().map(PlacementNode::getAddress);
  }

  /** Returns true if the cluster has given the nodes' identities. */
  boolean discovers() {
    return discovers;
  }

  Optional<String> discoveryOffReason() {
    return discovers ? Optional.empty() : Optional.of(discoveryOffReason);
  }

  boolean warnsAboutDiscovery() {
    return warnsAboutDiscovery;
  }

  List<PlacementNode> nodes() {
    return nodes;
  }

  KeyLocation locate(Key key) {
    long token = token(key);
    return new KeyLocation(
        token,
        partition(token, partitionBits),
        replicas(key).map(node -> nodes.get(node).getId()).toList());
  }

  /** Returns a key's replicas as indexes into {@link #nodes}, in preference order. */
  Stream<Integer> replicas(Key key) {
    int first = partition(token(key), partitionBits) * replication;
    return IntStream.range(first, first + replication).map(i -> replicas[i]).boxed();
  }
}
