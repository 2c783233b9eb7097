package io.kindred.client;

import com.google.gson.JsonArray;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.JsonParser;
import com.google.gson.JsonPrimitive;
import io.grpc.Status;
import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Deque;
import java.util.HashMap;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.Predicate;
import java.util.stream.Collectors;
import java.util.stream.IntStream;
import java.util.stream.Stream;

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
    Set<String> knownItems = new HashSet<>();
    if (stored.size() > 1) {
      Stream.concat(stored.stream().map(Value::text), bases.stream())
          .forEach(json -> collectItems(JsonParser.parseString(json), knownItems));
    }
    for (int i = stored.size() - 1; i >= 0; i--) {
      if (!stored.get(i).text().equals(bases.get(i))) {
        merged = new Merge(codec, stored.get(i).text(), bases.get(i), merged, knownItems).run();
      }
    }
    return Value.of(merged).withContentType("application/json");
  }

  private static String roundTrip(JsonCodec<?> codec, String json) {
    return codec.gson().toJson(codec.decode(Value.of(json)), codec.type().getType());
  }

  private static void collectItems(JsonElement value, Set<String> all) {
    if (value instanceof JsonObject fields) {
      fields.asMap().values().forEach(field -> collectItems(field, all));
    } else if (value instanceof JsonArray items) {
      for (JsonElement item : items) {
        all.add(item.toString());
        collectItems(item, all);
      }
    }
  }

  private static KindredException wouldLoseData(String problem) {
    return new KindredException(problem, Status.Code.FAILED_PRECONDITION, WriteOutcome.NOT_APPLIED);
  }

  private static KindredException cannotKeep() {
    return wouldLoseData("the type can't keep the stored data: replace it with put");
  }

  private record Merge(
      JsonCodec<?> codec, String stored, String base, String result, Set<String> knownItems) {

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
      return merged.orElseThrow(UnknownFields::cannotKeep);
    }

    private Optional<String> attempt(Predicate<String> keeps) {
      JsonElement merged =
          new Trees(keeps, knownItems)
              .merge(
                  JsonParser.parseString(stored),
                  JsonParser.parseString(base),
                  JsonParser.parseString(result));
      return Optional.of(merged.toString())
          .filter(json -> json.equals(result) || read(json).equals(read(result)));
    }

    private Object read(String json) {
      return unordered(JsonParser.parseString(roundTrip(codec, json)));
    }
  }

  /**
   * Merges parsed values.
   *
   * @param keeps decides whether to keep a stored field that the base lacks
   * @param knownItems the array items of all siblings, which aren't edits of each other
   */
  private record Trees(Predicate<String> keeps, Set<String> knownItems) {

    JsonElement merge(JsonElement stored, JsonElement base, JsonElement result) {
      if (stored instanceof JsonObject fields
          && base instanceof JsonObject before
          && result instanceof JsonObject after) {
        mergeFields(fields, before, after);
      } else if (isSame(base, result)) {
        return stored;
      } else if (stored instanceof JsonArray items
          && base instanceof JsonArray before
          && result instanceof JsonArray after
          // Otherwise, the type has at most reordered the items or dropped duplicates, as a set
          // does.
          && !texts(before).containsAll(texts(items))) {
        mergeItems(items, before, after);
      }
      return result;
    }

    private void mergeFields(JsonObject stored, JsonObject base, JsonObject result) {
      // Gson reads an unknown enum constant as null, even if it is the key of a map.
      if (base.has("null")
          && !stored.has("null")
          && result.has("null")
          && !isSame(base.get("null"), result.remove("null"))) {
        throw cannotKeep();
      }
      for (String name : stored.keySet()) {
        if (stored.get(name) instanceof JsonObject fields
            && result.get(name) instanceof JsonObject after
            && (!base.has(name) || base.get(name).isJsonNull())) {
          // A type adapter may omit an object while its known fields have their defaults.
          mergeFields(fields, new JsonObject(), after);
        } else if (base.has(name) && result.has(name)) {
          result.add(name, merge(stored.get(name), base.get(name), result.get(name)));
        } else if (!base.has(name) && !result.has(name) && keeps.test(name)) {
          result.add(name, stored.get(name));
        }
      }
    }

    /** An unchanged item is found by its content, and an edited one by its index. */
    private void mergeItems(JsonArray stored, JsonArray base, JsonArray result) {
      if (stored.size() != base.size()) {
        throw cannotKeep();
      }
      boolean hasIndexes = base.size() == result.size();
      Set<Integer> stays = new HashSet<>();
      Map<String, Deque<Integer>> unmatched = new HashMap<>();
      for (int i = 0; i < result.size(); i++) {
        if (hasIndexes && isSame(base.get(i), result.get(i))) {
          stays.add(i);
        } else {
          unmatched.computeIfAbsent(result.get(i).toString(), text -> new ArrayDeque<>()).add(i);
        }
      }
      List<Integer> missing = new ArrayList<>();
      Map<String, List<JsonElement>> matched = new HashMap<>();
      for (int i = 0; i < stored.size(); i++) {
        JsonElement item = stored.get(i);
        // The item may have been restored from another sibling.
        Optional<Integer> place =
            stays.contains(i)
                ? Optional.of(i)
                : take(unmatched, base.get(i)).or(() -> take(unmatched, item));
        if (place.isPresent()) {
          result.set(place.get(), item);
          matched.computeIfAbsent(base.get(i).toString(), text -> new ArrayList<>()).add(item);
        } else {
          missing.add(i);
        }
      }
      unmatched.keySet().removeAll(knownItems);
      Set<Integer> added = new HashSet<>();
      unmatched.values().forEach(added::addAll);
      List<Integer> removed = new ArrayList<>();
      for (int i : missing) {
        if (hasIndexes && added.remove(i)) {
          result.set(i, merge(stored.get(i), base.get(i), result.get(i)));
        } else {
          removed.add(i);
        }
      }
      for (int i : removed) {
        List<JsonElement> twins = knownItems.isEmpty() ? matched.get(base.get(i).toString()) : null;
        checkRemoval(
            stored.get(i), base.get(i), !added.isEmpty(), twins == null ? List.of() : twins);
      }
    }
  }

  /**
   * Throws if an item that seems to have been removed may have been edited instead, or if the
   * caller may have removed one of the items that look the same to the type.
   */
  private static void checkRemoval(
      JsonElement stored, JsonElement base, boolean hasNewItems, List<JsonElement> twins) {
    boolean isLossy = losesData(stored, base);
    if (isLossy && hasNewItems
        || twins.stream()
            .anyMatch(twin -> !isSame(twin, stored) && (isLossy || losesData(twin, base)))) {
      throw wouldLoseData(
          "an array item has content that the type doesn't know, and the client can't tell whether"
              + " it was edited or removed: edit items in place, and add or remove items in a separate update");
    }
  }

  /** Returns a form that is equal for values that differ only in the order of their fields. */
  private static Object unordered(JsonElement value) {
    if (value instanceof JsonObject fields) {
      return fields.keySet().stream()
          .collect(Collectors.toMap(name -> name, name -> unordered(fields.get(name))));
    }
    return value instanceof JsonArray items
        ? items.asList().stream().map(UnknownFields::unordered).toList()
        : value.toString();
  }

  private static boolean isSame(JsonElement one, JsonElement other) {
    return one.toString().equals(other.toString());
  }

  private static Set<String> texts(JsonArray items) {
    return items.asList().stream().map(JsonElement::toString).collect(Collectors.toSet());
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
      return items.size() != known.size()
          || IntStream.range(0, items.size()).anyMatch(i -> losesData(items.get(i), known.get(i)));
    }
    // Gson reads an unknown enum constant as null.
    boolean isDropped = (base == null || base.isJsonNull()) && !stored.isJsonNull();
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
