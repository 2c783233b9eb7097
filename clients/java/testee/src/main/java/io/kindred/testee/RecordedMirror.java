package io.kindred.testee;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import io.kindred.client.KindredClient;
import io.kindred.client.Mirror;
import io.kindred.client.TypedEvent;
import io.kindred.client.ValueCodec;
import java.util.List;
import java.util.concurrent.CopyOnWriteArrayList;

/** A mirror, and the changes that it has reported. */
record RecordedMirror(Mirror<String> mirror, List<TypedEvent<String>> changes) {

  static RecordedMirror load(KindredClient client, JsonObject request) {
    Mirror<String> mirror =
        client
            .bucket(Json.text(request, "bucket"), ValueCodec.text())
            .mirror(Json.content(request, "prefix").toUtf8());
    List<TypedEvent<String>> changes = new CopyOnWriteArrayList<>();
    mirror.onChange(changes::addAll);
    return new RecordedMirror(mirror, changes);
  }

  JsonObject read(JsonObject request) {
    JsonObject json = new JsonObject();
    json.add(
        "entries",
        Json.array(mirror.entries().entrySet(), one -> entry(one.getKey(), one.getValue())));
    JsonArray reported = new JsonArray();
    for (TypedEvent<String> event : changes) {
      if (event instanceof TypedEvent.Changed<String> changed) {
        reported.add(entry(changed.key(), changed.value()));
      } else if (event instanceof TypedEvent.Deleted<String> deleted) {
        reported.add(entry(deleted.key(), null));
      }
    }
    json.add("changes", reported);
    json.addProperty("stale", mirror.staleSince().isPresent());
    if (request.has("key")) {
      json.addProperty("value", mirror.get(Json.content(request, "key").toUtf8()).orElse(null));
    }
    return json;
  }

  private static JsonElement entry(String key, String value) {
    JsonObject json = new JsonObject();
    json.add("key", Buckets.key(key));
    json.addProperty("value", value);
    return json;
  }
}
