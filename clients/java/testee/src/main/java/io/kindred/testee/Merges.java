package io.kindred.testee;

import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonPrimitive;
import io.kindred.client.Counter;
import io.kindred.client.CounterState;
import io.kindred.client.DataTypeOptions;
import io.kindred.client.DataTypes;
import io.kindred.client.Expiry;
import io.kindred.client.Extremum;
import io.kindred.client.Flag;
import io.kindred.client.KindredClient;
import io.kindred.client.Register;
import io.kindred.client.RequestId;
import io.kindred.client.SharedSet;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.ConcurrentMap;

/** Reads and updates CRDTs. */
final class Merges {

  /** Exact counters by client and key. They are reused because the server tracks each instance. */
  private static final ConcurrentMap<List<Object>, Counter> EXACT = new ConcurrentHashMap<>();

  private Merges() {}

  static JsonObject run(KindredClient client, JsonObject request) {
    DataTypes types = client.dataTypes(Arguments.key(request), options(request));
    String type = Json.text(request, "type");
    if (request.has("withExpiry")) {
      return state(types.counter().read());
    }
    Optional<JsonElement> value =
        switch (type) {
          case "counter" -> Optional.of(Json.number(counter(counter(types, request), request)));
          case "maximum" -> extremum(types.maximum(), request);
          case "minimum" -> extremum(types.minimum(), request);
          case "set" -> Optional.of(Json.array(set(types.set(), request), JsonPrimitive::new));
          case "flag" -> Optional.of(new JsonPrimitive(flag(types.flag(), request)));
          case "register" -> register(types.register(), request);
          default -> throw new UnsupportedOperationException("unknown type " + type);
        };
    JsonObject json = new JsonObject();
    value.ifPresent(found -> json.add("value", found));
    return json;
  }

  private static JsonObject state(CounterState state) {
    JsonObject json = new JsonObject();
    json.add("value", Json.number(state.value()));
    state
        .expireTime()
        .ifPresent(time -> json.add("expireTimeMs", Json.number(time.toEpochMilli())));
    return json;
  }

  private static DataTypeOptions options(JsonObject request) {
    return new DataTypeOptions(
        texts(request, "path").orElse(List.of()),
        Arguments.expiry(request).map(expiry -> ((Expiry.After) expiry).ttl()),
        Arguments.read(request),
        Arguments.write(request));
  }

  private static Optional<List<String>> texts(JsonObject request, String name) {
    return Json.field(request, name)
        .map(
            texts ->
                texts.getAsJsonArray().asList().stream().map(JsonElement::getAsString).toList());
  }

  private static Counter counter(DataTypes types, JsonObject request) {
    if (!request.has("exact")) {
      return types.counter();
    }
    List<Object> name = List.of(Json.text(request, "client"), Arguments.key(request));
    return EXACT.computeIfAbsent(name, unknown -> types.exactCounter());
  }

  private static long counter(Counter counter, JsonObject request) {
    if (request.has("requestId")) {
      RequestId id = RequestId.copyOf(Json.bytes(request.get("requestId")));
      return counter.addOnce(request.get("number").getAsLong(), id);
    }
    return request.has("number") ? counter.add(request.get("number").getAsLong()) : counter.value();
  }

  private static Optional<JsonElement> extremum(Extremum extremum, JsonObject request) {
    if (request.has("number")) {
      return Optional.of(Json.number(extremum.offer(request.get("number").getAsLong())));
    }
    return extremum.value().stream().mapToObj(Json::number).<JsonElement>map(n -> n).findFirst();
  }

  private static Set<String> set(SharedSet set, JsonObject request) {
    return texts(request, "add")
        .map(set::addAll)
        .or(() -> texts(request, "remove").map(set::removeAll))
        .orElseGet(set::members);
  }

  private static boolean flag(Flag flag, JsonObject request) {
    if (!request.has("enable")) {
      return flag.isEnabled();
    }
    return request.get("enable").getAsBoolean() ? flag.enable() : flag.disable();
  }

  private static Optional<JsonElement> register(Register register, JsonObject request) {
    return (request.has("value") ? register.assign(Arguments.value(request)) : register.value())
        .map(Results::value);
  }
}
