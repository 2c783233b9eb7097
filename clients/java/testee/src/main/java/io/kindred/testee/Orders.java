package io.kindred.testee;

import com.google.gson.JsonArray;
import com.google.gson.JsonObject;
import io.kindred.client.DecodeException;
import io.kindred.client.KindredClient;
import io.kindred.client.TypedBucket;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDateTime;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.util.ArrayList;
import java.util.Date;
import java.util.List;
import java.util.Map;
import java.util.Optional;

/** Uses a typed bucket whose values are records. */
final class Orders {

  record Item(String name) {}

  record Order(
      long id,
      boolean paid,
      String note,
      double price,
      String coupon,
      List<String> tags,
      Map<String, Integer> counts,
      List<Item> items) {
    Order with(boolean isPaid, List<Item> all) {
      return new Order(id, isPaid, note, price, coupon, tags, counts, all);
    }
  }

  record Generated(
      OffsetDateTime time,
      Instant instant,
      ZonedDateTime zoned,
      Date date,
      LocalDateTime local,
      Duration duration,
      byte[] bytes,
      long integer,
      List<Double> floats,
      String text,
      Object untyped,
      List<Generated> children) {}

  private Orders() {}

  static JsonObject run(KindredClient client, String key, JsonObject request) {
    TypedBucket<Order> orders =
        client.bucket(Json.text(request, "bucket"), Order.class).withResolver(Orders::merged);
    String action = Json.text(request, "action");
    JsonObject json = new JsonObject();
    switch (action) {
      case "put" -> orders.put(key, sample(0.1));
      case "putNaN" -> orders.put(key, sample(Double.NaN));
      case "copy" -> {
        TypedBucket<Generated> records =
            client.bucket(Json.text(request, "bucket"), Generated.class);
        records.put(key, records.update(key, Optional::orElseThrow));
      }
      case "list" -> {
        JsonArray keys = new JsonArray();
        json.add("keys", keys);
        try {
          orders.list("").forEach(entry -> keys.add(entry.getKey()));
          json.addProperty("errors", 0);
        } catch (DecodeException e) {
          json.addProperty("errors", 1);
        }
      }
      default -> {
        Order updated = orders.update(key, old -> changed(old.orElseThrow(), action));
        json.addProperty("id", Long.toString(updated.id()));
      }
    }
    return json;
  }

  private static Order sample(double price) {
    List<Item> items = List.of(new Item("tea"));
    return new Order(
        1234567890123456789L, false, "<é😀>", price, null, List.of(), Map.of("a", 1), items);
  }

  private static Order merged(List<Order> all) {
    Order newest = all.get(all.size() - 1);
    return newest.with(newest.paid(), all.stream().flatMap(one -> one.items().stream()).toList());
  }

  private static Order changed(Order order, String action) {
    List<Item> items = new ArrayList<>(order.items());
    if (action.equals("pay")) {
      items.add(new Item("receipt"));
      return order.with(true, items);
    }
    items.set(0, new Item("coffee"));
    return order.with(order.paid(), items);
  }
}
