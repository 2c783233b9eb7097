package io.kindred.testee;

import com.google.gson.Gson;
import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonNull;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import com.google.gson.reflect.TypeToken;
import io.kindred.client.BucketSettings;
import io.kindred.client.BulkWriteException;
import io.kindred.client.Child;
import io.kindred.client.DeletePrefixResult;
import io.kindred.client.KindredClient;
import io.kindred.client.KindredException;
import io.kindred.client.ListOptions;
import io.kindred.client.TypedBucket;
import io.kindred.client.ValueCodec;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.function.Function;
import java.util.stream.Stream;

/** Creates buckets, and uses typed buckets whose values are lists of strings. */
final class Buckets {

  private static final ValueCodec<List<String>> STRINGS =
      ValueCodec.json(new TypeToken<List<String>>() {});

  private static final Gson GSON = new Gson();

  private Buckets() {}

  static JsonObject ensure(KindredClient client, JsonObject request) {
    BucketSettings settings = BucketSettings.DEFAULT;
    if (request.has("conflictPolicy")) {
      settings =
          settings.withConflictPolicy(
              BucketSettings.Policy.valueOf(Json.text(request, "conflictPolicy")));
    }
    if (request.has("defaultTtlMs")) {
      settings =
          settings.withDefaultTtl(Duration.ofMillis(request.get("defaultTtlMs").getAsLong()));
    }
    if (request.has("history")) {
      settings = settings.withHistory(request.get("history").getAsInt());
    }
    if (request.has("historyMs")) {
      settings = settings.withHistoryAge(Duration.ofMillis(request.get("historyMs").getAsLong()));
    }
    JsonObject json = new JsonObject();
    json.addProperty("created", client.ensureBucket(Json.text(request, "bucket"), settings));
    return json;
  }

  static JsonObject deletePrefix(KindredClient client, JsonObject request) {
    DeletePrefixResult result;
    if (Json.flag(request, "all")) {
      result = new DeletePrefixResult(bucket(client, request).deleteAll(), 0);
    } else if (Json.text(request, "op").equals("deleteRange")) {
      result = client.deleteRange(Iterations.range(request));
    } else {
      result =
          client.deletePrefix(
              Json.text(request, "bucket"), Json.content(request, "prefix").toUtf8());
    }
    JsonObject json = new JsonObject();
    json.addProperty("deleted", result.deleted());
    json.addProperty("skipped", result.skipped());
    return json;
  }

  static JsonObject typed(KindredClient client, JsonObject request) {
    String name = Json.text(request, "bucket");
    return switch (Json.text(request, "codec")) {
      case "bytes" ->
          withCodec(client.bucket(name, ValueCodec.bytes()), Json::bytes, Json::base64, request);
      case "text" ->
          withCodec(
              client.bucket(name, ValueCodec.text()),
              JsonElement::getAsString,
              JsonPrimitive::new,
              request);
      case "any" ->
          withCodec(
              client.bucket(name, Object.class),
              json -> GSON.fromJson(json, Object.class),
              GSON::toJsonTree,
              request);
      default -> withStrings(client, request);
    };
  }

  private static <T> JsonObject withCodec(
      TypedBucket<T> bucket,
      Function<JsonElement, T> parse,
      Function<T, JsonElement> print,
      JsonObject request) {
    String key = Json.content(request, "key").toUtf8();
    JsonObject json = new JsonObject();
    switch (Json.text(request, "method")) {
      case "put" -> bucket.put(key, parse.apply(request.get("value")));
      case "get" -> json.add("value", bucket.get(key).map(print).orElse(JsonNull.INSTANCE));
      case "has" -> json.addProperty("found", bucket.has(key));
      default -> throw new UnsupportedOperationException("unknown method " + request.get("method"));
    }
    return json;
  }

  private static TypedBucket<List<String>> bucket(KindredClient client, JsonObject request) {
    TypedBucket<List<String>> bucket = client.bucket(Json.text(request, "bucket"), STRINGS);
    if (Json.text(request, "resolver").equals("union")) {
      bucket =
          bucket.withResolver(
              siblings -> siblings.stream().flatMap(List::stream).distinct().sorted().toList());
    }
    return Json.flag(request, "ungrouped") ? bucket.ungrouped() : bucket;
  }

  private static JsonObject withStrings(KindredClient client, JsonObject request) {
    TypedBucket<List<String>> bucket = bucket(client, request);
    String key = Json.content(request, "key").toUtf8();
    String prefix = Json.content(request, "prefix").toUtf8();
    JsonObject json = new JsonObject();
    switch (Json.text(request, "method")) {
      case "order" -> json = Orders.run(client, key, request);
      case "get" -> json.add("value", value(bucket.get(key)));
      case "getMany" ->
          json.add("values", Json.array(bucket.getMany(keys(request)), Buckets::value));
      case "move" -> json.add("applied", Transactions.move(bucket, keys(request)));
      case "put" -> put(bucket, key, request);
      case "delete" -> bucket.delete(key);
      case "has" -> json.addProperty("found", bucket.has(key));
      case "keys" ->
          json.add("keys", Json.array(bucket.keys(prefix).stream().toList(), Buckets::key));
      case "touch" ->
          json.addProperty("applied", bucket.touch(key, Arguments.expiry(request).orElseThrow()));
      case "putIfAbsent" -> json.addProperty("applied", putIfAbsent(bucket, key, request));
      case "putMany", "deleteMany" -> json.add("failed", writeMany(bucket, request));
      case "update" ->
          json.add("value", strings(bucket.update(key, current -> appended(current, request))));
      case "list" -> {
        var listed = bucket.list(listOptions(prefix, request));
        json.add("entries", Json.array(listed.stream().toList(), Buckets::entry));
        json.addProperty("resumeToken", listed.resumeToken());
      }
      case "children" ->
          json.add(
              "children", Json.array(bucket.children(prefix).stream().toList(), Buckets::child));
      case "take" -> json.add("value", value(bucket.take(key)));
      case "getAndTouch" ->
          json.add(
              "value", value(bucket.getAndTouch(key, Arguments.expiry(request).orElseThrow())));
      case "getAt" -> json.add("value", value(bucket.getAt(key, Histories.point(request, "at"))));
      case "deletePrefix" -> json.addProperty("deleted", bucket.deletePrefix(prefix));
      default -> throw new UnsupportedOperationException("unknown method " + request.get("method"));
    }
    return json;
  }

  private static ListOptions listOptions(String prefix, JsonObject request) {
    ListOptions options =
        ListOptions.prefix(prefix)
            .withStart(Json.content(request, "start").toUtf8())
            .withEnd(Json.content(request, "end").toUtf8());
    options = request.has("limit") ? options.withLimit(request.get("limit").getAsLong()) : options;
    options = Json.flag(request, "reverse") ? options.reversed() : options;
    return request.has("resumeToken") ? options.from(Json.text(request, "resumeToken")) : options;
  }

  private static JsonElement child(Child child) {
    JsonObject json = Iterations.key(child.key());
    json.addProperty("folder", child.isFolder());
    return json;
  }

  private static void put(TypedBucket<List<String>> bucket, String key, JsonObject request) {
    List<String> value = Json.texts(request.get("value"));
    if (request.has("ttlMs")) {
      bucket.put(key, value, Duration.ofMillis(request.get("ttlMs").getAsLong()));
    } else {
      bucket.put(key, value);
    }
  }

  private static boolean putIfAbsent(
      TypedBucket<List<String>> bucket, String key, JsonObject request) {
    List<String> value = Json.texts(request.get("value"));
    return Arguments.ttl(request)
        .map(ttl -> bucket.putIfAbsent(key, value, ttl))
        .orElseGet(() -> bucket.putIfAbsent(key, value));
  }

  /** Returns the keys that failed. */
  private static JsonElement writeMany(TypedBucket<List<String>> bucket, JsonObject request) {
    try {
      if (Json.text(request, "method").equals("deleteMany")) {
        bucket.deleteMany(keys(request));
      } else {
        Map<String, List<String>> entries = new LinkedHashMap<>();
        for (JsonObject entry : Json.objects(request, "entries")) {
          entries.put(Json.content(entry, "key").toUtf8(), Json.texts(entry.get("value")));
        }
        Arguments.ttl(request)
            .ifPresentOrElse(ttl -> bucket.putMany(entries, ttl), () -> bucket.putMany(entries));
      }
      return new JsonArray();
    } catch (BulkWriteException e) {
      return Json.array(e.failed().entrySet(), Buckets::failure);
    }
  }

  private static JsonElement failure(Map.Entry<String, KindredException> failed) {
    JsonObject json = new JsonObject();
    json.add("key", key(failed.getKey()));
    json.addProperty("outcome", failed.getValue().outcome().name());
    return json;
  }

  static JsonElement key(String key) {
    return Json.base64(key.getBytes(StandardCharsets.UTF_8));
  }

  private static List<String> appended(Optional<List<String>> current, JsonObject request) {
    return Stream.concat(current.orElse(List.of()).stream(), Stream.of(Json.text(request, "add")))
        .toList();
  }

  private static List<String> keys(JsonObject request) {
    return request.getAsJsonArray("keys").asList().stream()
        .map(key -> new String(Json.bytes(key), StandardCharsets.UTF_8))
        .toList();
  }

  private static JsonElement entry(Map.Entry<String, List<String>> entry) {
    JsonObject json = new JsonObject();
    json.add("key", key(entry.getKey()));
    json.add("value", strings(entry.getValue()));
    return json;
  }

  private static JsonElement value(Optional<List<String>> value) {
    return value.map(Buckets::strings).orElse(JsonNull.INSTANCE);
  }

  private static JsonElement strings(List<String> items) {
    return Json.array(items, JsonPrimitive::new);
  }
}
