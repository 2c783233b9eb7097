package io.kindred.testee;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import io.kindred.client.HeldLock;
import io.kindred.client.Key;
import io.kindred.client.KeyState;
import io.kindred.client.KindredClient;
import io.kindred.client.Snapshot;
import io.kindred.client.Transaction;
import io.kindred.client.TransactionResult;
import io.kindred.client.TypedBucket;
import io.kindred.client.Value;
import io.kindred.client.WriteOptions;
import java.util.List;
import java.util.Optional;

/** Runs transactions and consistent reads. */
final class Transactions {

  private Transactions() {}

  static JsonObject transact(KindredClient client, Optional<HeldLock> lock, JsonObject request) {
    Transaction<Key, Value> transaction = client.transaction();
    lock.ifPresent(transaction::attachTo);
    Arguments.write(request).flatMap(WriteOptions::requestId).ifPresent(transaction::named);
    String place = Json.text(request, "bucket");
    for (JsonObject action : Json.objects(request, "actions")) {
      Key key = new Key(place, Json.content(action, "key"));
      String[] path =
          Json.field(action, "path").map(Json::texts).orElse(List.of()).toArray(String[]::new);
      switch (Json.text(action, "op")) {
        case "check" ->
            transaction.check(key, Arguments.condition(Json.object(action, "condition")));
        case "atLeast" -> transaction.checkAtLeast(key, action.get("number").getAsLong(), path);
        case "atMost" -> transaction.checkAtMost(key, action.get("number").getAsLong(), path);
        case "put" ->
            Arguments.expiry(action)
                .ifPresentOrElse(
                    expiry -> transaction.put(key, Arguments.value(action), expiry),
                    () -> transaction.put(key, Arguments.value(action)));
        case "delete" -> transaction.delete(key);
        case "add" ->
            Arguments.ttl(action)
                .ifPresentOrElse(
                    ttl -> transaction.add(key, action.get("number").getAsLong(), ttl, path),
                    () -> transaction.add(key, action.get("number").getAsLong(), path));
        default -> place = Json.text(action, "bucket");
      }
    }
    var committed = transaction.commitWithCounts();
    TransactionResult result = committed.result();
    JsonObject json = new JsonObject();
    json.add("counts", Json.array(committed.value(), one -> Json.number(one.count())));
    json.addProperty("applied", result.applied());
    json.addProperty("failedCheck", result.failedCheck().orElse(-1));
    json.add("revisions", Json.array(result.revisions(), JsonPrimitive::new));
    json.addProperty("replayed", result.replayed());
    return json;
  }

  static JsonObject getTogether(KindredClient client, JsonObject request) {
    List<Key> keys =
        Json.objects(request, "keys").stream()
            .map(item -> new Key(Json.text(request, "bucket"), Json.content(item, "key")))
            .toList();
    JsonObject json = new JsonObject();
    json.add("results", Json.array(client.getTogether(keys), Transactions::state));
    return json;
  }

  static <T> JsonElement move(TypedBucket<T> bucket, List<String> keys) {
    List<Snapshot<T>> read = bucket.getTogether(keys);
    Transaction<String, T> move =
        bucket
            .transaction()
            .check(keys.get(0), read.get(0).unchanged())
            .check(keys.get(1), read.get(1).unchanged())
            .delete(keys.get(0))
            .put(keys.get(1), read.get(0).value().orElseThrow());
    return Json.array(
        List.of(move.commit().applied(), move.commit().applied()), JsonPrimitive::new);
  }

  private static JsonElement state(KeyState state) {
    JsonObject json = state.result().map(Results::get).orElseGet(JsonObject::new);
    state.merged().ifPresent(merged -> json.add("count", Json.number(merged.getCount())));
    return json;
  }
}
