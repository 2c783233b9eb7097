package io.kindred.testee;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import io.kindred.client.Child;
import io.kindred.client.Key;
import io.kindred.client.KeyRange;
import io.kindred.client.KeyState;
import io.kindred.client.KindredClient;
import io.kindred.client.ReadOptions;
import io.kindred.client.Scan;
import io.kindred.client.Watch;
import io.kindred.client.WatchEvent;
import java.util.Iterator;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Function;
import java.util.function.Supplier;

/** The open scans and watches, which the runner consumes on demand. */
final class Iterations {

  private final Map<String, Iteration<?>> iterations = new ConcurrentHashMap<>();
  private final Map<String, Watch> watches = new ConcurrentHashMap<>();

  /** One scan or watch, and the items that it has produced so far. */
  private record Iteration<T>(
      Iterator<T> items,
      Function<T, JsonObject> json,
      Supplier<String> resumeToken,
      Runnable close,
      JsonArray given) {

    JsonObject take(long count) {
      boolean isDone = false;
      for (long taken = 0; taken < count && !isDone; taken++) {
        isDone = !items.hasNext();
        if (!isDone) {
          given.add(json.apply(items.next()));
        }
      }
      JsonObject response = new JsonObject();
      response.add("items", given.deepCopy());
      response.addProperty("isDone", isDone);
      response.addProperty("resumeToken", resumeToken.get());
      return response;
    }
  }

  JsonObject scan(KindredClient client, JsonObject request) {
    Scan<Key> scan = client.scan(range(request));
    Optional<ReadOptions> read = Arguments.read(request);
    scan = read.isPresent() ? scan.withRead(read.get()) : scan;
    scan = request.has("limit") ? scan.withLimit(request.get("limit").getAsLong()) : scan;
    scan = request.has("reverse") ? scan.reversed() : scan;
    scan = request.has("resumeToken") ? scan.from(Json.text(request, "resumeToken")) : scan;
    if (request.has("values")) {
      Scan<KeyState> values = scan.withValues();
      begin("scan", request, values, Iterations::state, values::resumeToken, values::close);
    } else if (request.has("delimiter")) {
      Scan<Child> level = scan.children(Json.text(request, "delimiter"));
      begin("scan", request, level, Iterations::child, level::resumeToken, level::close);
    } else {
      begin("scan", request, scan, Iterations::key, scan::resumeToken, scan::close);
    }
    return new JsonObject();
  }

  JsonObject watch(KindredClient client, JsonObject request) {
    Watch watch =
        request.has("key") ? client.watch(Arguments.key(request)) : client.watch(range(request));
    watch = request.has("includeCurrent") ? watch.includingCurrent() : watch;
    watch = request.has("reportExpiry") ? watch.reportingExpiry() : watch;
    watch = request.has("resumeToken") ? watch.from(Json.text(request, "resumeToken")) : watch;
    watches.put(Json.text(request, "watch"), watch);
    begin("watch", request, watch, Iterations::event, watch::resumeToken, watch::close);
    return new JsonObject();
  }

  private <T> void begin(
      String kind,
      JsonObject request,
      Iterable<T> source,
      Function<T, JsonObject> json,
      Supplier<String> resumeToken,
      Runnable close) {
    iterations.put(
        Json.text(request, kind),
        new Iteration<>(source.iterator(), json, resumeToken, close, new JsonArray()));
  }

  /** Starts single-key watches that stay open until the client closes. */
  static JsonObject hold(KindredClient client, JsonObject request) {
    String prefix = Json.content(request, "prefix").toUtf8();
    for (int i = 0; i < request.get("count").getAsInt(); i++) {
      for (WatchEvent event : client.watch(Key.of(Json.text(request, "bucket"), prefix + i))) {
        if (event instanceof WatchEvent.Synced) {
          break;
        }
      }
    }
    return new JsonObject();
  }

  JsonObject take(JsonObject request) {
    long count = Json.field(request, "count").map(JsonElement::getAsLong).orElse(Long.MAX_VALUE);
    return named(request).take(count);
  }

  JsonObject connected(JsonObject request) {
    JsonObject json = new JsonObject();
    json.addProperty(
        "connected", watches.get(Json.text(request, "watch")).disconnectedSince().isEmpty());
    return json;
  }

  static JsonObject groups(KindredClient client, JsonObject request) {
    JsonArray groups = new JsonArray();
    client.groups(Json.text(request, "bucket")).forEach(groups::add);
    JsonObject json = new JsonObject();
    json.add("groups", groups);
    return json;
  }

  JsonObject leave(JsonObject request) {
    named(request).close().run();
    return new JsonObject();
  }

  private Iteration<?> named(JsonObject request) {
    return iterations.get(Json.text(request, "scan") + Json.text(request, "watch"));
  }

  static JsonObject count(KindredClient client, JsonObject request) {
    JsonObject json = new JsonObject();
    json.add("count", Json.number(client.scan(range(request)).count()));
    return json;
  }

  static KeyRange range(JsonObject request) {
    KeyRange range =
        new KeyRange(
            Json.text(request, "bucket"),
            Json.content(request, "prefix"),
            Json.content(request, "start"),
            Json.content(request, "end"));
    boolean isWhole = range.equals(KeyRange.all(range.bucket()));
    return isWhole && Json.flag(request, "ungrouped") ? KeyRange.ungrouped(range.bucket()) : range;
  }

  private static JsonObject event(WatchEvent event) {
    JsonObject json = new JsonObject();
    if (event instanceof WatchEvent.Change change) {
      json = state(change.state());
      json.addProperty("kind", "change");
    } else {
      json.addProperty("kind", event instanceof WatchEvent.Gap ? "gap" : "synced");
    }
    return json;
  }

  private static JsonObject state(KeyState state) {
    JsonObject json = state.result().map(Results::get).orElseGet(JsonObject::new);
    if (state.merged().isPresent()) {
      json.addProperty("state", "MERGED");
    }
    json.asMap().putAll(key(state.key()).asMap());
    return json;
  }

  private static JsonObject child(Child child) {
    JsonObject json = key(child.key());
    if (child.isFolder()) {
      json.addProperty("folder", true);
    }
    return json;
  }

  static JsonObject key(Key key) {
    JsonObject json = new JsonObject();
    json.add("key", Json.base64(key.key().toByteArray()));
    if (key.bucket().contains("/")) {
      json.addProperty("group", key.bucket().split("/", 2)[1]);
    }
    return json;
  }
}
