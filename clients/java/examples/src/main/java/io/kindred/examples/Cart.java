package io.kindred.examples;

import io.kindred.client.CausalContext;
import io.kindred.client.GetResult;
import io.kindred.client.GetResult.Conflict;
import io.kindred.client.GetResult.Found;
import io.kindred.client.Key;
import io.kindred.client.KindredClient;
import io.kindred.client.Resolver;
import io.kindred.client.Resolvers;
import io.kindred.client.Update;
import io.kindred.client.UpdateOptions;
import io.kindred.client.Value;
import java.util.Collection;
import java.util.List;
import java.util.TreeSet;

/**
 * Two people add to the same cart concurrently, and neither addition is lost. A union brings
 * removed items back, so a real cart should use {@link KindredClient#set}.
 */
public final class Cart {

  private static final String[] LOCAL = {"127.0.0.1:7400", "127.0.0.1:7401", "127.0.0.1:7402"};

  /**
   * Runs the example.
   *
   * @param arguments node addresses as host:port; defaults to the {@code npm start} cluster
   */
  public static void main(String[] arguments) {
    String[] nodes = arguments.length > 0 ? arguments : LOCAL;
    Key cart = Key.of("default", "cart");
    try (KindredClient client = KindredClient.builder().endpoints(nodes).build()) {
      // Ann and Ben both start from the same version, so their writes are concurrent.
      CausalContext seen = client.put(cart, Value.of("milk")).context();
      client.put(cart, Value.of("eggs,milk"), seen);
      client.put(cart, Value.of("bread,milk"), seen);

      GetResult result = client.get(cart);
      if (result instanceof Conflict conflict) {
        System.out.println("conflict: " + conflict.values().stream().map(Value::text).toList());
        // Merge the siblings. A put with the read's context replaces all of them.
        TreeSet<String> all = new TreeSet<>();
        conflict.values().forEach(value -> all.addAll(items(value)));
        client.put(cart, value(all), conflict.context());
      }
      if (client.get(cart) instanceof Found found) {
        System.out.println("resolved: " + found.value().text());
      }

      // update() reads, resolves, modifies and writes in one call, and retries if it loses a race.
      Resolver union = Resolvers.union(Cart::items, Cart::value);
      client.update(
          cart,
          current -> {
            TreeSet<String> all = new TreeSet<>(current.map(Cart::items).orElse(List.of()));
            all.add("salt");
            return Update.put(value(all));
          },
          UpdateOptions.DEFAULT.withResolver(union));
      if (client.get(cart) instanceof Found found) {
        System.out.println("updated: " + found.value().text());
      }
    }
  }

  private static List<String> items(Value value) {
    return List.of(value.text().split(","));
  }

  private static Value value(Collection<String> items) {
    return Value.of(String.join(",", items));
  }

  private Cart() {}
}
