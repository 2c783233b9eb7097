package io.kindred.bench.cassandra;

import java.io.IOException;
import java.time.Duration;
import java.util.Collection;
import java.util.List;
import javax.management.JMException;
import javax.management.MBeanServerConnection;
import javax.management.ObjectName;
import javax.management.remote.JMXConnector;
import javax.management.remote.JMXConnectorFactory;
import javax.management.remote.JMXServiceURL;

/** Each node's view of the ring, as {@code nodetool status} prints it. */
final class Ring {
  private static final long pollMs = 200;

  private Ring() {}

  /** Waits until every node sees all nodes as up and normal (UN). Throws on timeout. */
  static void awaitWhole(List<Integer> jmxPorts, Duration most) throws InterruptedException {
    long giveUpAt = System.nanoTime() + most.toNanos();
    for (int port : jmxPorts) {
      for (String seen = seenBy(port, jmxPorts.size()); seen != null; ) {
        if (System.nanoTime() > giveUpAt) throw new IllegalStateException(seen);
        Thread.sleep(pollMs);
        seen = seenBy(port, jmxPorts.size());
      }
    }
  }

  /** Returns the problem in one node's view of the ring, or null if there is none. */
  private static String seenBy(int jmxPort, int nodes) {
    String url = "service:jmx:rmi:///jndi/rmi://127.0.0.1:" + jmxPort + "/jmxrmi";
    try (JMXConnector connector = JMXConnectorFactory.connect(new JMXServiceURL(url))) {
      MBeanServerConnection beans = connector.getMBeanServerConnection();
      int live = count(beans, "LiveNodesWithPort");
      int moving =
          count(beans, "JoiningNodesWithPort")
              + count(beans, "LeavingNodesWithPort")
              + count(beans, "MovingNodesWithPort");
      if (live == nodes && moving == 0) return null;
      return "the node on JMX port " + jmxPort + " sees " + live + " nodes up and " + moving
          + " not in the normal state, out of " + nodes;
    } catch (IOException | JMException error) {
      return "could not read the ring from the node on JMX port " + jmxPort + ": " + error;
    }
  }

  private static int count(MBeanServerConnection beans, String attribute)
      throws IOException, JMException {
    ObjectName service = new ObjectName("org.apache.cassandra.db:type=StorageService");
    return ((Collection<?>) beans.getAttribute(service, attribute)).size();
  }
}
