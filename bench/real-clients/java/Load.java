import com.google.gson.Gson;
import io.kindred.client.GetResult;
import io.kindred.client.Key;
import io.kindred.client.KindredClient;
import io.kindred.client.Value;
import java.nio.ByteBuffer;
import java.nio.ByteOrder;
import java.nio.IntBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.Callable;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import java.util.concurrent.Future;
import java.util.concurrent.ThreadLocalRandom;

/** Sends paced load through Kindred's Java client. ../typescript/main.ts describes the protocol. */
final class Load {
  record Job(
      String bucket,
      String keysPath,
      String keyPrefix,
      List<String> operations,
      int callers,
      int pauseMs,
      int valueBytes,
      double seconds) {}

  static final class Result {
    final Map<String, List<Long>> endedMs = new HashMap<>();
    int failures;
    String firstError = "";

    synchronized void succeeded(String operation, long ms) {
      endedMs.computeIfAbsent(operation, name -> new ArrayList<>()).add(ms);
    }

    synchronized void failed(RuntimeException error) {
      if (failures++ == 0) firstError = error.toString();
    }
  }

  public static void main(String[] arguments) throws Exception {
    Gson gson = new Gson();
    List<String> endpoints = List.of(arguments[1].split(","));
    try (KindredClient client = KindredClient.builder().endpoints(endpoints).build()) {
      for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
        System.out.println(gson.toJson(run(client, gson.fromJson(lines.nextLine(), Job.class))));
      }
    }
  }

  private static Result run(KindredClient client, Job job) throws Exception {
    byte[] file = Files.readAllBytes(Path.of(job.keysPath));
    IntBuffer keys = ByteBuffer.wrap(file).order(ByteOrder.LITTLE_ENDIAN).asIntBuffer();
    Result result = new Result();
    long start = System.nanoTime();
    List<Callable<Void>> callers = new ArrayList<>();
    for (int index = 0; index < job.callers; index++) {
      int first = index;
      String operation = job.operations.get(index % job.operations.size());
      callers.add(
          () -> {
            for (int n = first; System.nanoTime() - start < job.seconds * 1e9; n += job.callers) {
              try {
                call(client, job, operation, keys.get(n % keys.limit()));
                result.succeeded(operation, (System.nanoTime() - start) / 1_000_000);
              } catch (RuntimeException error) {
                result.failed(error);
              }
              Thread.sleep(job.pauseMs);
            }
            return null;
          });
    }
    ExecutorService threads = Executors.newCachedThreadPool();
    List<Future<Void>> ended = threads.invokeAll(callers);
    threads.shutdown();
    for (Future<Void> caller : ended) caller.get();
    return result;
  }

  private static void call(KindredClient client, Job job, String operation, int number) {
    Key key = Key.of(job.bucket, "%s%08d".formatted(job.keyPrefix, number));
    if (operation.equals("put")) {
      byte[] value = new byte[job.valueBytes];
      ThreadLocalRandom.current().nextBytes(value);
      client.put(key, Value.of(value));
    } else if (client.get(key) instanceof GetResult.Absent) {
      throw new IllegalStateException(key + " was not found");
    }
  }
}
