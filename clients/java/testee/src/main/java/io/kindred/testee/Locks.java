package io.kindred.testee;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import io.kindred.client.HeldLock;
import io.kindred.client.KindredClient;
import io.kindred.client.KindredLock;
import java.time.Duration;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;

/** The held locks, by the names that the runner assigns. */
final class Locks {

  private final Map<String, HeldLock> locks = new ConcurrentHashMap<>();

  JsonObject acquire(KindredClient client, JsonObject request) {
    KindredLock lock = client.lock(Arguments.key(request));
    Optional<Duration> ttl = duration(request, "ttlMs");
    lock = ttl.isPresent() ? lock.withTtl(ttl.get()) : lock;
    Optional<Duration> wait = duration(request, "waitMs");
    lock = wait.isPresent() ? lock.withPatience(wait.get()) : lock;
    lock = request.has("holder") ? lock.withHolder(Json.text(request, "holder")) : lock;
    boolean renews = Json.field(request, "renew").map(JsonElement::getAsBoolean).orElse(true);
    lock = renews ? lock : lock.withoutRenewal();
    HeldLock held = lock.acquire();
    locks.put(Json.text(request, "lock"), held);
    JsonObject json = new JsonObject();
    json.add("token", Json.number(held.token()));
    return json;
  }

  Optional<HeldLock> named(JsonObject request) {
    return Optional.ofNullable(locks.get(Json.text(request, "lock")));
  }

  JsonObject run(String op, JsonObject request) {
    HeldLock lock = locks.get(Json.text(request, "lock"));
    JsonObject json = new JsonObject();
    switch (op) {
      case "unlock" -> lock.close();
      case "attach" -> lock.put(Arguments.key(request), Arguments.value(request));
      case "held" -> json.addProperty("held", lock.isHeld());
      // Blocks until the holder is notified that the lock is lost.
      case "lost" -> lock.lost().join();
      default -> throw new UnsupportedOperationException("unknown op " + op);
    }
    return json;
  }

  private static Optional<Duration> duration(JsonObject request, String name) {
    return Json.field(request, name).map(JsonElement::getAsLong).map(Duration::ofMillis);
  }
}
