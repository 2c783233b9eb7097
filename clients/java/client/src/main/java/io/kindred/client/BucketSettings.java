package io.kindred.client;

import io.kindred.v1.Bucket;
import java.time.Duration;
import java.util.List;
import java.util.Locale;
import java.util.Map;
import java.util.TreeMap;
import java.util.stream.Collectors;

/**
 * The settings that {@link KindredClient#ensureBucket} requires. A setting that you omit gets its
 * default in a new bucket, and can have any value in an existing bucket.
 */
public final class BucketSettings {

  /** Requires no particular settings. */
  public static final BucketSettings DEFAULT = new BucketSettings(Map.of());

  /** How a bucket handles concurrent writes to a key. */
  public enum Policy {
    /** Keeps concurrent versions as siblings until a client resolves them. */
    SIBLINGS,
    /** Keeps only the version with the latest timestamp. */
    LAST_WRITE_WINS,
    /** Gives the writes to a key a single order, and supports conditional writes and locks. */
    LINEARIZABLE
  }

  /** The names and values, as in a configuration file. */
  private final Map<String, String> settings;

  private BucketSettings(Map<String, String> settings) {
    this.settings = settings;
  }

  /**
   * Sets the conflict policy, which can't be changed later.
   *
   * @param policy the policy
   * @return a copy of these settings with the new value
   */
  public BucketSettings withConflictPolicy(Policy policy) {
    return with("conflict_policy", word(policy));
  }

  /**
   * Sets the TTL of values that are written without an expiration.
   *
   * @param ttl at least one millisecond
   * @return a copy of these settings with the new value
   */
  public BucketSettings withDefaultTtl(Duration ttl) {
    if (ttl.toMillis() < 1) {
      throw new IllegalArgumentException("ttl must be at least 1 ms, got " + ttl);
    }
    return with("ttl_ms", Long.toString(ttl.toMillis()));
  }

  /**
   * Makes the bucket keep the history of each key.
   *
   * @param writes the number of writes to keep
   * @return a copy of these settings with the new value
   */
  public BucketSettings withHistory(int writes) {
    return with("history", Integer.toString(writes));
  }

  /**
   * Sets how long the history keeps a write after it has been replaced. Default: 7 days.
   *
   * @param age the time
   * @return a copy of these settings with the new value
   */
  public BucketSettings withHistoryAge(Duration age) {
    return with("history_ms", Long.toString(age.toMillis()));
  }

  /**
   * Sets the replication factor.
   *
   * @param replicas a count from 1 to the number of nodes
   * @return a copy of these settings with the new value
   */
  public BucketSettings withReplication(int replicas) {
    return with("replication", Integer.toString(replicas));
  }

  /**
   * Sets the number of replicas in each region. Use it instead of {@link #withReplication}.
   *
   * @param copies the number of replicas by region
   * @return a copy with the new setting
   */
  public BucketSettings withCopies(Map<String, Integer> copies) {
    // The server would treat empty text as unset and use the default regions. It rejects an empty
    // map.
    String text = text(copies);
    return with("copies", text.isEmpty() ? "{}" : text);
  }

  /**
   * Sets the region whose replicas normally lead the keys of a linearizable bucket.
   *
   * @param region the leader region
   * @return a copy with the new setting
   */
  public BucketSettings withLeaderRegion(String region) {
    return with("leader_region", region);
  }

  private static String text(Map<String, Integer> copies) {
    return copies.entrySet().stream()
        .filter(entry -> entry.getValue() != 0)
        .map(entry -> entry.getKey() + "=" + entry.getValue())
        .sorted()
        .collect(Collectors.joining(","));
  }

  /**
   * Sets the consistency level of reads that don't specify one.
   *
   * @param level the level
   * @return a copy of these settings with the new value
   */
  public BucketSettings withDefaultRead(Consistency level) {
    return with("read_level", word(level));
  }

  /**
   * Sets the consistency level of writes that don't specify one.
   *
   * @param level the level
   * @return a copy of these settings with the new value
   */
  public BucketSettings withDefaultWrite(Consistency level) {
    return with("write_level", word(level));
  }

  Map<String, String> asMap() {
    return settings;
  }

  /** Describes each of these settings that has another value in an existing bucket. */
  List<String> differences(Bucket bucket) {
    Map<String, String> actual =
        Map.of(
            "conflict_policy",
            word(bucket.getConflictPolicy()),
            "ttl_ms",
            bucket.hasDefaultTtl() ? millis(bucket.getDefaultTtl()) : "unset",
            "history",
            bucket.hasHistory() ? Integer.toString(bucket.getHistory()) : "unset",
            "history_ms",
            bucket.hasHistoryAge() ? millis(bucket.getHistoryAge()) : "unset",
            "replication",
            Integer.toString(bucket.getReplication()),
            "copies",
            bucket.getCopiesCount() > 0 ? text(bucket.getCopiesMap()) : "unset",
            "leader_region",
            bucket.getLeaderRegion().isEmpty() ? "unset" : bucket.getLeaderRegion(),
            "read_level",
            word(bucket.getDefaultRead()),
            "write_level",
            word(bucket.getDefaultWrite()));
    return settings.keySet().stream()
        .filter(name -> !matches(settings.get(name), actual.get(name)))
        .map(name -> name + " is " + actual.get(name) + " instead of " + settings.get(name))
        .toList();
  }

  private static String millis(com.google.protobuf.Duration time) {
    return Long.toString(Duration.ofSeconds(time.getSeconds(), time.getNanos()).toMillis());
  }

  /** A linearizable bucket accepts QUORUM as a synonym of its own level. */
  private static boolean matches(String wanted, String actual) {
    return wanted.equals(actual) || (wanted.equals("quorum") && actual.equals("linearizable"));
  }

  private BucketSettings with(String name, String value) {
    Map<String, String> more = new TreeMap<>(settings);
    more.put(name, value);
    return new BucketSettings(more);
  }

  private static String word(Enum<?> value) {
    return value
        .name()
        .replaceFirst("^(CONFLICT_POLICY|CONSISTENCY_LEVEL)_", "")
        .toLowerCase(Locale.ROOT)
        .replace('_', '-');
  }
}
