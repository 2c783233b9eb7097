package io.kindred.bench.cassandra;

import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.net.InetSocketAddress;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.Arrays;
import java.util.List;
import java.util.concurrent.ThreadLocalRandom;

/**
 * Runs a series of loads against a cluster from one process, so that later loads reuse JIT-compiled
 * code.
 *
 * <p>The arguments are the nodes ({@code 127.0.0.1:9042,...}) and their JMX ports. The process
 * waits until all nodes are up and normal, creates the table, and prints {@code ready}. It then
 * reads two lines per load from stdin, and responds to each with one line on stdout:
 *
 * <pre>
 * open PUT_SHARE GET_LEVEL PUT_LEVEL CONNECTIONS IN_FLIGHT KEYS VALUE_BYTES [KEY...]  ->  opened
 * run FROM_MS UNTIL_MS  (Unix time; or: once)  ->  results as JSON
 * </pre>
 *
 * <p>PUT_SHARE is between 0 and 1, and IN_FLIGHT is the total across all connections. If key
 * numbers follow, the load draws from that list instead of from all keys. {@code once} writes every
 * key once. The process exits when stdin closes.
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
    double putShare = Double.parseDouble(words[1]);
    Records gets = sessions.open(Integer.parseInt(words[4]), false, words[2]);
    Records puts = sessions.open(Integer.parseInt(words[4]), true, words[3]);
    return new ClosedLoad(
        () -> ThreadLocalRandom.current().nextDouble() < putShare ? puts : gets,
        Integer.parseInt(words[5]),
        Integer.parseInt(words[6]),
        Integer.parseInt(words[7]),
        Arrays.stream(words).skip(8).mapToInt(Integer::parseInt).toArray());
  }

  private static InetSocketAddress address(String text) {
    int colon = text.lastIndexOf(':');
    return new InetSocketAddress(
        text.substring(0, colon), Integer.parseInt(text.substring(colon + 1)));
  }
}
