package io.kindred.bench.cassandra;

import com.datastax.oss.driver.api.core.CqlSession;
import com.datastax.oss.driver.api.core.DefaultConsistencyLevel;
import com.datastax.oss.driver.api.core.config.DefaultDriverOption;
import com.datastax.oss.driver.api.core.config.DriverConfigLoader;
import com.datastax.oss.driver.api.core.cql.SimpleStatement;
import java.net.InetSocketAddress;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** A cache of driver sessions, keyed by connection count. */
final class Sessions implements AutoCloseable {
  private static final String datacenter = "datacenter1";
  private static final String createKeyspace =
      "CREATE KEYSPACE IF NOT EXISTS bench"
          + " WITH replication = {'class': 'NetworkTopologyStrategy', 'datacenter1': 3}";
  private static final String createTable =
      "CREATE TABLE IF NOT EXISTS bench.records (key blob PRIMARY KEY, value blob)";
  private static final String put = "INSERT INTO bench.records (key, value) VALUES (?, ?)";
  private static final String get = "SELECT value FROM bench.records WHERE key = ?";

  /** Generous, so that a late operation on a busy machine counts as slow instead of failed. */
  private static final Duration answerWaitMax = Duration.ofSeconds(10);

  /**
   * Higher than any load's concurrency per connection. The driver rejects requests beyond this
   * limit.
   */
  private static final int inFlightMax = 8_192;

  private final List<InetSocketAddress> nodes;
  private final Map<Integer, CqlSession> byConnections = new HashMap<>();

  Sessions(List<InetSocketAddress> nodes) {
    this.nodes = nodes;
  }

  /**
   * Creates the table with one replica on each of the three nodes, and default settings otherwise.
   */
  void createTable() {
    CqlSession session = session(nodes.size());
    session.execute(SimpleStatement.newInstance(createKeyspace).setTimeout(answerWaitMax));
    session.execute(SimpleStatement.newInstance(createTable).setTimeout(answerWaitMax));
  }

  /**
   * Prepares one operation at one level. The {@code connections} are spread evenly across the
   * nodes.
   */
  Records open(int connections, boolean puts, String level) {
    CqlSession session = session(connections);
    SimpleStatement statement =
        SimpleStatement.newInstance(puts ? put : get)
            .setConsistencyLevel(DefaultConsistencyLevel.valueOf(level));
    return new Records(session, session.prepare(statement), puts);
  }

  @Override
  public void close() {
    byConnections.values().forEach(CqlSession::close);
  }

  private CqlSession session(int connections) {
    return byConnections.computeIfAbsent(
        Math.max(1, connections / nodes.size()),
        perNode ->
            CqlSession.builder()
                .addContactPoints(nodes)
                .withLocalDatacenter(datacenter)
                .withConfigLoader(
                    DriverConfigLoader.programmaticBuilder()
                        .withInt(DefaultDriverOption.CONNECTION_POOL_LOCAL_SIZE, perNode)
                        .withInt(DefaultDriverOption.CONNECTION_MAX_REQUESTS, inFlightMax)
                        .withDuration(DefaultDriverOption.REQUEST_TIMEOUT, answerWaitMax)
                        .build())
                .build());
  }
}
