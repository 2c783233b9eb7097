import io.kindred.client.Condition;
import io.kindred.client.DataTypeOptions;
import io.kindred.client.HeldLock;
import io.kindred.client.Key;
import io.kindred.client.KeyRange;
import io.kindred.client.KindredClient;
import io.kindred.client.KindredPipeline;
import io.kindred.client.Mirror;
import io.kindred.client.Point;
import io.kindred.client.RevertOptions;
import io.kindred.client.RevertOutcome;
import io.kindred.client.Scan;
import io.kindred.client.Transaction;
import io.kindred.client.TypedBucket;
import io.kindred.client.TypedEvent;
import io.kindred.client.TypedIteration;
import io.kindred.client.Value;
import io.kindred.client.ValueCodec;
import io.kindred.client.Watch;
import io.kindred.client.WatchEvent;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Scanner;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ThreadLocalRandom;
import java.util.function.ToLongFunction;
import java.util.stream.LongStream;

/** Runs the calls that call.ts describes. Each instance is one call. */
final class Calls {
  private final KindredClient client;
  private final String bucket;
  private final String prefix;
  private final long number;
  private final byte[] value;
  private final String key;
  private final TypedBucket<byte[]> typed;
  private long start;

  public static void main(String[] arguments) {
    List<String> endpoints = List.of(arguments[0].split(","));
    try (KindredClient client =
        KindredClient.builder().endpoints(endpoints).timeout(Duration.ofMinutes(10)).build()) {
      for (Scanner lines = new Scanner(System.in); lines.hasNextLine(); ) {
        String[] words = lines.nextLine().split(" ");
        Calls call = new Calls(client, words);
        long result = call.run(words[0]);
        System.out.println(result + " " + (System.nanoTime() - call.start) / 1e6);
      }
    }
  }

  private Calls(KindredClient client, String[] words) {
    this.client = client;
    bucket = words[1];
    prefix = words[2];
    number = Long.parseLong(words[3]);
    value = new byte[Integer.parseInt(words[4])];
    ThreadLocalRandom.current().nextBytes(value);
    key = keyAt(0);
    typed = client.bucket(bucket, ValueCodec.bytes());
    start = System.nanoTime();
  }

  private long run(String name) {
    return switch (name) {
      case "get" -> sizeOf(typed.get(key));
      case "has" -> oneIf(typed.has(key));
      case "put" -> after(() -> typed.put(key, value), 1);
      case "delete" -> after(() -> typed.delete(key), 1);
      case "take" -> sizeOf(typed.take(key));
      case "touch" -> oneIf(typed.touch(key, Duration.ofDays(1)));
      case "update" -> after(() -> typed.update(key, current -> value), 1);
      case "put-if-absent" -> oneIf(typed.putIfAbsent(key, value));
      case "compare-and-set" ->
          oneIf(
              client
                  .when(Condition.revision(number))
                  .put(Key.of(bucket, key), Value.of(value))
                  .applied());
      case "get-many" -> sum(typed.getMany(keys()), Calls::sizeOf);
      case "get-together" -> sum(typed.getTogether(keys()), each -> sizeOf(each.value()));
      case "put-many" -> after(() -> typed.putMany(entries()), number);
      case "delete-many" -> after(() -> typed.deleteMany(keys()), number);
      case "pipeline" -> pipeline();
      case "transact" -> transact();
      case "add" -> client.counter(bucket, key).add(1);
      case "add-field" ->
          client.dataTypes(Key.of(bucket, key), DataTypeOptions.at("0")).counter().add(1);
      case "add-members" -> after(() -> client.set(bucket, key).addAll(members()), number);
      case "members" -> client.set(bucket, key).members().size();
      case "assign" -> after(() -> client.register(bucket, key).assign(Value.of(value)), 1);
      case "lock" -> lock();
      case "watch" -> watch();
      case "notify" -> putAndReceive();
      case "mirror" -> mirror();
      case "list" -> sum(typed.list(prefix), entry -> entry.getValue().length);
      case "keys" -> sum(scan(), row -> 1);
      case "values" -> sum(scan().withValues(), row -> 1);
      case "folders" -> sum(typed.children(prefix), row -> 1);
      case "count" -> scan().count();
      case "delete-prefix" -> client.deletePrefix(bucket, prefix).deleted();
      case "history" -> sum(typed.history(key, 100).entries(), entry -> sizeOf(entry.value()));
      case "get-at" -> sizeOf(typed.getAt(key, Point.version(Long.toString(number))));
      case "revert" -> oneIf(typed.revert(key, RevertOptions.DEFAULT) == RevertOutcome.RESTORED);
      case "revert-prefix" ->
          typed
              .revertPrefix(prefix, RevertOptions.to(Point.time(Instant.ofEpochMilli(number))))
              .restored();
      default -> throw new IllegalArgumentException("unknown call " + name);
    };
  }

  private long pipeline() {
    List<CompletableFuture<?>> puts = new ArrayList<>();
    try (KindredPipeline pipeline = client.pipeline()) {
      entries()
          .forEach((each, part) -> puts.add(pipeline.put(Key.of(bucket, each), Value.of(part))));
      puts.forEach(CompletableFuture::join);
    }
    return puts.size();
  }

  private long transact() {
    Transaction<String, byte[]> transaction = typed.transaction();
    for (String each : keys()) {
      transaction = transaction.check(each, Condition.absent());
    }
    return commitPuts(transaction);
  }

  private long commitPuts(Transaction<String, byte[]> transaction) {
    for (Map.Entry<String, byte[]> entry : entries().entrySet()) {
      transaction = transaction.put(entry.getKey(), entry.getValue());
    }
    return transaction.commit().revisions().size();
  }

  private long lock() {
    try (HeldLock lock = client.lock(Key.of(bucket, prefix)).acquire()) {
      return oneIf(lock.isHeld())
          + (number > 0 ? commitPuts(typed.transaction().attachTo(lock)) : 0);
    }
  }

  private long watch() {
    long changes = 0;
    try (Watch watch = client.watch(KeyRange.prefix(bucket, prefix)).includingCurrent()) {
      for (WatchEvent event : watch) {
        if (event instanceof WatchEvent.Synced) {
          break;
        }
        changes += oneIf(event instanceof WatchEvent.Change);
      }
    }
    return changes;
  }

  private long putAndReceive() {
    try (TypedIteration<TypedEvent<byte[]>> events = typed.watch(prefix)) {
      for (TypedEvent<byte[]> event : events) {
        if (event instanceof TypedEvent.Changed<byte[]> changed) {
          return changed.value().length;
        }
        if (event instanceof TypedEvent.Synced) {
          start = System.nanoTime();
          typed.put(key, value);
        }
      }
    }
    return 0;
  }

  private long mirror() {
    try (Mirror<byte[]> mirror = typed.mirror(prefix)) {
      return sum(mirror.entries().values(), each -> each.length);
    }
  }

  private Scan<Key> scan() {
    Scan<Key> scan = client.scan(KeyRange.prefix(bucket, prefix));
    return number > 0 ? scan.withLimit(number) : scan;
  }

  private String keyAt(long at) {
    return prefix + Long.toString(100_000_000 + at).substring(1);
  }

  private List<String> keys() {
    return LongStream.range(0, number).mapToObj(this::keyAt).toList();
  }

  private List<String> members() {
    return LongStream.range(0, number).mapToObj(at -> number + "-" + at).toList();
  }

  private Map<String, byte[]> entries() {
    Map<String, byte[]> entries = new LinkedHashMap<>();
    int size = (int) (value.length / number);
    for (int at = 0; at < number; at++) {
      entries.put(keyAt(at), Arrays.copyOfRange(value, at * size, (at + 1) * size));
    }
    return entries;
  }

  private static <T> long sum(Iterable<T> rows, ToLongFunction<T> figureOf) {
    long sum = 0;
    for (T row : rows) {
      sum += figureOf.applyAsLong(row);
    }
    return sum;
  }

  private static long sizeOf(Optional<byte[]> found) {
    return found.map(each -> each.length).orElse(0);
  }

  private static long oneIf(boolean condition) {
    return condition ? 1 : 0;
  }

  private static long after(Runnable work, long result) {
    work.run();
    return result;
  }
}
