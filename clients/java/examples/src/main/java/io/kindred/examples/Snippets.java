package io.kindred.examples;

import com.google.gson.reflect.TypeToken;
import io.kindred.client.BatchItem;
import io.kindred.client.BlindWrite;
import io.kindred.client.Condition;
import io.kindred.client.Consistency;
import io.kindred.client.Counter;
import io.kindred.client.DataTypeOptions;
import io.kindred.client.Expiry;
import io.kindred.client.GetResult;
import io.kindred.client.HeldLock;
import io.kindred.client.Key;
import io.kindred.client.KeyRange;
import io.kindred.client.KindredClient;
import io.kindred.client.PutOptions;
import io.kindred.client.SharedSet;
import io.kindred.client.TypedBucket;
import io.kindred.client.Value;
import io.kindred.client.ValueCodec;
import io.kindred.client.Watch;
import io.kindred.client.WatchEvent;
import io.kindred.client.WriteOptions;
import java.time.Duration;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.function.Consumer;

/** A short example of each feature, including those that README.md shows. */
final class Snippets {

  static void readAndWrite(KindredClient client) {
    // A key has a bucket and a name, which can be a string or bytes.
    Key key = Key.of("default", "cart/ann");

    // To choose a consistency level, use get(key, ReadOptions.at(Consistency.ONE)).
    GetResult result = client.get(key);
    String text =
        result.fold(
            found -> found.value().text(),
            conflict -> conflict.values().size() + " versions",
            absent -> "nothing");
    System.out.println(text);

    // A write with a context replaces exactly the versions that were read.
    client.put(key, Value.of("milk"), result.context());
    // A blind write uses the bucket's mode unless you specify one.
    client.put(key, Value.of("milk"));
    client.put(key, Value.of("milk"), BlindWrite.ADD_SIBLING);
    client.put(
        key,
        Value.of("milk"),
        PutOptions.replacing(client.get(key).context())
            .withExpiry(Expiry.after(Duration.ofDays(30)))
            .withWrite(WriteOptions.at(Consistency.ALL)));
    client.touch(key, Expiry.never());
    client.delete(key, client.get(key).context());
  }

  static void readMany(KindredClient client, List<Key> keys) {
    for (BatchItem<GetResult> item : client.batchGet(keys)) {
      // Each item succeeds or fails independently.
      if (item instanceof BatchItem.Failure<GetResult> failure) {
        System.out.println(keys.get(item.index()) + ": " + failure.error());
      }
    }
  }

  static void count(KindredClient client) {
    // Reuse the counter, because it batches concurrent additions into one request.
    Counter visits = client.counter("default", "visits");
    System.out.println(visits.add(1));

    SharedSet tags = client.set("default", "tags");
    tags.add("red");
    System.out.println(tags.contains("red"));

    // One key can hold several values as named fields.
    Key shop = Key.of("default", "shop");
    client.dataTypes(shop, DataTypeOptions.at("page", "visits")).counter().add(1);
  }

  static void writeReports(KindredClient client, Consumer<HeldLock> work) {
    // If several clients put this key concurrently, only one succeeds.
    Condition absent = Condition.absent();
    if (client.when(absent).put(Key.of("locks", "name/captain"), Value.of("Ann")).applied()) {
      System.out.println("Ann is captain");
    }

    // acquire() waits until the lock is free. Use withPatience(...) to limit the wait.
    try (HeldLock lock = client.lock(Key.of("locks", "reports")).acquire()) {
      work.accept(lock);
    }
  }

  static void highScores(KindredClient client) {
    // For a generic type, pass a codec instead of a class.
    TypedBucket<List<String>> names =
        client.bucket("default", ValueCodec.json(new TypeToken<List<String>>() {}));
    names.put("players", List.of("ann", "ben"));

    // If updates race, the highest score wins.
    TypedBucket<Integer> scores =
        client.bucket("default", Integer.class).withResolver(Collections::max);
    scores.update("score/ann", best -> Math.max(best.orElse(0), 42));
    for (Map.Entry<String, Integer> score : scores.list("score/")) {
      System.out.println(score.getKey() + ": " + score.getValue());
    }
  }

  private Snippets() {}

  static void orders(KindredClient client) {
    KeyRange orders = KeyRange.prefix("default", "order/");
    for (Key order : client.scan(orders)) {
      System.out.println(order);
    }
    try (Watch watch = client.watch(orders)) {
      for (WatchEvent event : watch) {
        if (event instanceof WatchEvent.Change change) {
          System.out.println(change.state());
        } else if (event instanceof WatchEvent.Gap) {
          System.out.println("changes may be missing: scan again after the next Synced");
        }
      }
    }
  }

  static void visits(KindredClient client) {
    // The group "visits/ann" in the bucket "default".
    String ann = "default/visits/ann";
    client.put(Key.of(ann, "2026-01-02"), Value.of("two pages"));
    client.put(Key.of(ann, "2026-01-01"), Value.of("one page"));
    // The scan returns 2026-01-01 first. Use reversed() for descending order.
    for (Key day : client.scan(KeyRange.all(ann))) {
      client.delete(day);
    }
  }
}
