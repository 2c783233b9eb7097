import io.kindred.client.Key;
import io.kindred.client.KindredAsyncClient;
import io.kindred.client.KindredClient;
import java.time.Duration;
import java.util.List;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.stream.IntStream;

/** Sends the gets that main.ts measures. */
final class Gets {
  public static void main(String[] arguments) {
    List<String> endpoints = List.of(arguments[0].split(","));
    try (KindredAsyncClient client =
        KindredClient.builder().endpoints(endpoints).timeout(Duration.ofMinutes(2)).buildAsync()) {
      for (Scanner lines = new Scanner(System.in); lines.hasNextInt(); System.out.println()) {
        int callers = lines.nextInt();
        CompletableFuture.allOf(
                IntStream.range(0, callers)
                    .mapToObj(first -> get(client, first, callers))
                    .toArray(CompletableFuture<?>[]::new))
            .join();
      }
    }
  }

  private static CompletableFuture<?> get(KindredAsyncClient client, int key, int step) {
    CompletableFuture<?> get = client.get(Key.of("default", Integer.toString(key)));
    return key + step < 10_000 ? get.thenCompose(result -> get(client, key + step, step)) : get;
  }
}
