package io.kindred.examples;

import io.kindred.client.BucketSettings;
import io.kindred.client.BucketSettings.Policy;
import io.kindred.client.KindredClient;
import io.kindred.client.TypedBucket;
import java.time.Duration;
import java.util.List;

/** Stores, updates, reads and deletes JSON values. */
public final class QuickStart {

  record User(String name, int visits) {}

  /**
   * Runs the example against KINDRED_ENDPOINT, or else 127.0.0.1:7400.
   *
   * @param arguments unused
   */
  public static void main(String[] arguments) {
    try (KindredClient client = KindredClient.fromEnv()) {
      client.ensureBucket("users", BucketSettings.DEFAULT.withConflictPolicy(Policy.LINEARIZABLE));
      TypedBucket<User> users = client.bucket("users", User.class);
      users.put("guest/ann", new User("Ann", 1), Duration.ofHours(1));
      users.update("guest/ann", ann -> new User("Ann", ann.map(User::visits).orElse(0) + 1));
      System.out.println(users.get("guest/ann").orElseThrow());
      System.out.println(users.getMany(List.of("guest/ben", "guest/ann")));
      System.out.println("deleted " + users.deletePrefix("guest/"));
    }
  }
}
