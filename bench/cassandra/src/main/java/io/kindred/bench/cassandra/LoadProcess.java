package io.kindred.bench.cassandra;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;

/**
 * Runs a series of loads against a cluster from one process, so that later loads reuse JIT-compiled
 * code.
 *
 * <p>The arguments are the nodes ({@code 127.0.0.1:9042,...}) and their JMX ports. The process
 * waits until all nodes are up and normal, creates the table, and prints {@code ready}. It then
 * reads two lines per load from stdin, and responds to each with one line on stdout:
 *
 * <pre>
 * open OPERATION LEVEL CONNECTIONS IN_FLIGHT KEYS VALUE_BYTES  ->  opened
 * run FROM_MS UNTIL_MS  (Unix time; or: once)                  ->  results as JSON
 * </pre>
 *
 * <p>OPERATION is {@code put} or {@code get}, LEVEL is a Cassandra consistency level, and IN_FLIGHT
 * is the total across all connections. {@code once} writes every key once. The process exits when
 * stdin closes.
 */
final class LoadProcess {
  private static final Duration ringWaitMax = Duration.ofMinutes(3);

  private LoadProcess() {}

  public static void main(String[] arguments) throws IOException, InterruptedException {
    List<InetSocketAddress> nodes =
        Arrays.stream(arguments[0].split(",")).map(LoadProcess::address).toList();
    List<Integer> jmxPorts = Arrays.stream(arguments[1].split(",")).map(Integer::valueOf).toList();
    Ring.awaitWhole(jmxPorts, ringWaitMax);
    try (Sessions sessions = new Sessions(nodes);
        BufferedReader input =
            new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8))) {
      sessions.createTable();
      System.out.println("ready");
      for (String line = input.readLine(); line != null; line = input.readLine()) {
        ClosedLoad load = opened(sessions, line.split(" "));
        System.out.println("opened");
        String[] window = input.readLine().split(" ");
        Figures figures =
            window[0].equals("once")
                ? load.eachKeyOnce()
                : load.within(Double.parseDouble(window[1]), Double.parseDouble(window[2]));
        System.out.println(figures.json());
      }
    }
    // The driver's threads would keep the process alive.
    System.exit(0);
  }

  private static ClosedLoad opened(Sessions sessions, String[] words) {
    boolean puts = words[1].equals("put");
    Records records = sessions.open(Integer.parseInt(words[3]), puts, words[2]);
    return new ClosedLoad(
        records, Integer.parseInt(words[4]), Integer.parseInt(words[5]), Integer.parseInt(words[6]));
  }

  private static InetSocketAddress address(String text) {
    int colon = text.lastIndexOf(':');
    return new InetSocketAddress(
        text.substring(0, colon), Integer.parseInt(text.substring(colon + 1)));
  }
}
