import io.kindred.client.KeyRange;
import io.kindred.client.KindredClient;
import io.kindred.client.Scan;
import java.time.Duration;
import java.util.List;
import java.util.Scanner;

/** Runs the calls that listers.ts describes. */
final class Calls {
  public static void main(String[] arguments) {
    List<String> endpoints = List.of(arguments[0].split(","));
    try (KindredClient client =
        KindredClient.builder().endpoints(endpoints).timeout(Duration.ofMinutes(10)).build()) {
      for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
        String[] words = lines.nextLine().split(" ");
        long start = System.nanoTime();
        long keys = call(client, words[0], words[1], words[2], Long.parseLong(words[3]));
        System.out.println(keys + " " + (System.nanoTime() - start) / 1e6);
      }
    }
  }

  private static long call(
      KindredClient client, String name, String bucket, String prefix, long limit) {
    if (name.equals("delete")) {
      return client.deletePrefix(bucket, prefix).deleted();
    }
    Scan<?> scan = client.scan(KeyRange.prefix(bucket, prefix));
    if (name.equals("count")) {
      return scan.count();
    }
    scan = limit > 0 ? scan.withLimit(limit) : scan;
    long rows = 0;
    for (Object row : name.equals("keys") ? scan : scan.withValues()) {
      rows++;
    }
    return rows;
  }
}
