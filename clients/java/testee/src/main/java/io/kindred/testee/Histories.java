package io.kindred.testee;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import io.kindred.client.History;
import io.kindred.client.HistoryEntry;
import io.kindred.client.Key;
import io.kindred.client.KindredClient;
import io.kindred.client.Point;
import io.kindred.client.RevertOptions;
import io.kindred.client.RevertPrefixResult;
import io.kindred.client.Value;
import java.time.Instant;

/** Reads the history of keys, and reverts them. */
final class Histories {

  private Histories() {}

  static JsonObject history(KindredClient client, JsonObject request) {
    Key key = Arguments.key(request);
    History<Value> history =
        request.has("at")
            ? client.historyAt(key, point(request, "at"))
            : client.history(
                key, Json.field(request, "limit").map(JsonElement::getAsInt).orElse(0));
    JsonObject json = new JsonObject();
    json.add("entries", Json.array(history.entries(), Histories::entry));
    json.add("reachesMs", Json.number(history.reaches().toEpochMilli()));
    json.addProperty("cut", history.cut().map(Enum::name).orElse(""));
    return json;
  }

  private static JsonElement entry(HistoryEntry<Value> entry) {
    JsonObject json = entry.value().map(Results::value).orElseGet(JsonObject::new);
    if (entry.isDeletion()) {
      json.addProperty("deleted", true);
    }
    json.addProperty("version", entry.version());
    json.add("writtenAtMs", Json.number(entry.writtenAt().toEpochMilli()));
    json.addProperty("author", entry.author());
    json.addProperty("current", entry.isCurrent());
    return json;
  }

  static JsonObject revert(KindredClient client, JsonObject request) {
    JsonObject json = new JsonObject();
    json.addProperty("outcome", client.revert(Arguments.key(request), options(request)).name());
    return json;
  }

  static JsonObject revertPrefix(KindredClient client, JsonObject request) {
    RevertPrefixResult result =
        client.revertPrefix(
            Json.text(request, "bucket"),
            Json.content(request, "prefix").toUtf8(),
            options(request));
    JsonObject json = new JsonObject();
    json.addProperty("restored", result.restored());
    json.addProperty("deleted", result.deleted());
    json.addProperty("unchanged", result.unchanged());
    json.add("skipped", Json.array(result.skipped(), Histories::skipped));
    return json;
  }

  private static JsonElement skipped(RevertPrefixResult.Skipped skipped) {
    JsonObject json = Iterations.key(skipped.key());
    json.addProperty("outcome", skipped.outcome().name());
    return json;
  }

  private static RevertOptions options(JsonObject request) {
    RevertOptions options =
        request.has("to") ? RevertOptions.to(point(request, "to")) : RevertOptions.DEFAULT;
    return Json.flag(request, "dryRun") ? options.asDryRun() : options;
  }

  static Point point(JsonObject request, String name) {
    JsonObject point = Json.object(request, name);
    return point.has("version")
        ? Point.version(Json.text(point, "version"))
        : Point.time(Instant.ofEpochMilli(point.get("timeMs").getAsLong()));
  }
}
