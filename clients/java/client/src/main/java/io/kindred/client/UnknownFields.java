package io.kindred.client;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.gson.JsonPrimitive;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.Predicate;
import java.util.stream.IntStream;

/**
 * Keeps the parts of a stored JSON value that the caller's type drops.
 *
 * <p>This is a three-way merge. The base is a stored value after a round trip through the type.
 * Whatever differs between the base and the result of an update is the caller's change, and
 * everything else comes from the stored value. Values are compared as text, because Gson compares
 * numbers as doubles.
 */
final class UnknownFields {

  /** The number of decimal digits that a double always keeps. */
  private static final int DOUBLE_DIGITS = 15;

  private UnknownFields() {}

  /**
   * Adds to a result what the type dropped from the stored values, which are sorted oldest first.
   */
  static Value keep(ValueCodec<?> any, Value result, List<Value> stored) {
    if (!(any instanceof JsonCodec<?> codec)) {
      return result;
    }
    List<String> bases = stored.stream().map(value -> roundTrip(codec, value.text())).toList();
    String merged = result.text();
    if (stored.size() > 1 && bases.contains(merged)) {
      // The resolver picked this sibling.
      return stored.get(bases.lastIndexOf(merged));
    }
    for (int i = stored.size() - 1; i >= 0; i--) {
      if (!stored.get(i).text().equals(bases.get(i))) {
        merged = new Merge(codec, stored.get(i).text(), bases.get(i), merged).run();
      }
    }
    return Value.of(merged).withContentType("application/json");
  }

  private static String roundTrip(JsonCodec<?> codec, String json) {
    return codec.gson().toJson(codec.decode(Value.of(json)), codec.type().getType());
  }

  private record Merge(JsonCodec<?> codec, String stored, String base, String result) {

    String run() {
      Set<String> unknown = new HashSet<>();
      Optional<String> merged =
          attempt(
              name -> {
                unknown.add(name);
                return true;
              });
      if (merged.isEmpty()) {
        // A field that changes what the type reads is an alternate name of a known field.
        unknown.removeIf(name -> attempt(name::equals).isEmpty());
        merged = attempt(unknown::contains);
      }
      return merged.orElseThrow(
          () ->
              new IllegalArgumentException(
                  "the type can't keep the stored data: replace it with put"));
    }

    private Optional<String> attempt(Predicate<String> keeps) {
      JsonElement merged =
          merge(
              JsonParser.parseString(stored),
              JsonParser.parseString(base),
              JsonParser.parseString(result),
              keeps);
      return Optional.of(merged.toString())
          .filter(
              json ->
                  json.equals(result) || roundTrip(codec, json).equals(roundTrip(codec, result)));
    }
  }

  private static JsonElement merge(
      JsonElement stored, JsonElement base, JsonElement result, Predicate<String> keeps) {
    if (stored instanceof JsonObject fields
        && base instanceof JsonObject before
        && result instanceof JsonObject after) {
      for (String name : fields.keySet()) {
        if (before.has(name) && after.has(name)) {
          after.add(name, merge(fields.get(name), before.get(name), after.get(name), keeps));
        } else if (!before.has(name) && !after.has(name) && keeps.test(name)) {
          after.add(name, fields.get(name));
        }
      }
    } else if (base.toString().equals(result.toString())) {
      return stored;
    } else if (stored instanceof JsonArray items
        && base instanceof JsonArray before
        && result instanceof JsonArray after
        && items.size() == before.size()) {
      restoreItems(items, before, after);
    }
    return result;
  }

  /**
   * Restores the items that the caller didn't change. Items have no identity, so an edited item
   * counts as a new one.
   */
  private static void restoreItems(JsonArray stored, JsonArray base, JsonArray result) {
    if (texts(stored).equals(texts(base))) {
      // The type at most reordered the items, as a set does.
      return;
    }
    Map<String, Deque<Integer>> unmatched = new HashMap<>();
    for (int i = 0; i < result.size(); i++) {
      unmatched.computeIfAbsent(result.get(i).toString(), text -> new ArrayDeque<>()).add(i);
    }
    for (int i = 0; i < stored.size(); i++) {
      JsonElement item = stored.get(i);
      // The item may have been restored from another sibling.
      Optional<Integer> place = take(unmatched, base.get(i)).or(() -> take(unmatched, item));
      if (place.isPresent() && losesData(item, base.get(i))) {
        result.set(place.get(), item);
      }
    }
  }

  private static List<String> texts(JsonArray items) {
    return items.asList().stream().map(JsonElement::toString).sorted().toList();
  }

  private static Optional<Integer> take(Map<String, Deque<Integer>> unmatched, JsonElement item) {
    return Optional.ofNullable(unmatched.get(item.toString())).map(Deque::poll);
  }

  /** Returns true if the base lacks or has rounded a stored field. */
  private static boolean losesData(JsonElement stored, JsonElement base) {
    if (stored instanceof JsonObject fields && base instanceof JsonObject known) {
      return fields.keySet().stream()
          .anyMatch(name -> losesData(fields.get(name), known.get(name)));
    }
    if (stored instanceof JsonArray items && base instanceof JsonArray known) {
      return IntStream.range(0, Math.min(items.size(), known.size()))
          .anyMatch(i -> losesData(items.get(i), known.get(i)));
    }
    // Gson reads an unknown enum constant as null.
    boolean isDropped = base == null || (base.isJsonNull() && !stored.isJsonNull());
    boolean isRounded =
        stored instanceof JsonPrimitive number
            && number.isNumber()
            && number.toString().length() > DOUBLE_DIGITS
            && base instanceof JsonPrimitive other
            && other.isNumber()
            && number.getAsBigDecimal().compareTo(other.getAsBigDecimal()) != 0;
    return isDropped || isRounded;
  }
}
