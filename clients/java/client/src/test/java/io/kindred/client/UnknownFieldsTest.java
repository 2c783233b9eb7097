package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;

import com.google.gson.JsonElement;
import com.google.gson.JsonNull;
import com.google.gson.JsonSerializationContext;
import com.google.gson.JsonSerializer;
import com.google.gson.annotations.JsonAdapter;
import com.google.gson.reflect.TypeToken;
import java.lang.reflect.Type;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.function.Consumer;
import org.junit.jupiter.api.Test;

class UnknownFieldsTest {

  private enum Color {
    RED
  }

  private record Item(int id) {}

  private static final class Order {
    @JsonAdapter(OmitsUnset.class)
    private Item item;
  }

  private static final class OmitsUnset implements JsonSerializer<Item> {
    @Override
    public JsonElement serialize(Item item, Type type, JsonSerializationContext context) {
      return item.id() == 0 ? JsonNull.INSTANCE : context.serialize(item);
    }
  }

  private static <T> String updated(TypeToken<T> type, String json, Consumer<T> change) {
    ValueCodec<T> codec = ValueCodec.json(type);
    Value stored = Value.of(json.replace('\'', '"'));
    T value = codec.decode(stored);
    change.accept(value);
    try {
      return UnknownFields.keep(codec, codec.encode(value), List.of(stored))
          .text()
          .replace('"', '\'');
    } catch (KindredException e) {
      return e.code().name();
    }
  }

  private static String items(Consumer<List<Item>> change) {
    return updated(new TypeToken<List<Item>>() {}, "[{'id':1,'x':1},{'id':2}]", change);
  }

  @Test
  void keepsTheUnknownFieldsOfAnItemOrFails() {
    assertEquals("[{'id':3,'x':1},{'id':2}]", items(all -> all.set(0, new Item(3))));
    assertEquals("[{'id':2},{'id':1,'x':1}]", items(Collections::reverse));
    assertEquals("[{'id':2}]", items(all -> all.remove(0)));
    assertEquals("FAILED_PRECONDITION", items(all -> all.add(new Item(all.remove(0).id() + 2))));
  }

  @Test
  void keepsTheUnknownFieldsOfAnObjectThatTheTypeOmits() {
    TypeToken<Order> type = TypeToken.get(Order.class);
    String kept = updated(type, "{'item':{'id':0,'x':1}}", order -> order.item = new Item(5));
    assertEquals("{'item':{'id':5,'x':1}}", kept);
  }

  @Test
  void keepsUnknownEnumConstantsOrFails() {
    TypeToken<List<Color>> list = new TypeToken<>() {};
    assertEquals("['RED','A','B']", updated(list, "['A','B']", all -> all.add(0, Color.RED)));
    assertEquals("['RED','B']", updated(list, "['A','B']", all -> all.set(0, Color.RED)));
    assertEquals("FAILED_PRECONDITION", updated(list, "['A','B']", all -> all.remove(0)));
    TypeToken<Set<Color>> set = new TypeToken<>() {};
    assertEquals("['A','RED']", updated(set, "['A']", all -> all.add(Color.RED)));
    assertEquals("FAILED_PRECONDITION", updated(set, "['A','B']", all -> all.add(Color.RED)));
    TypeToken<Map<Color, Integer>> map = new TypeToken<>() {};
    assertEquals("{'RED':2,'A':1}", updated(map, "{'A':1}", all -> all.put(Color.RED, 2)));
    assertEquals("FAILED_PRECONDITION", updated(map, "{'A':1}", all -> all.put(null, 2)));
  }
}
