package io.kindred.client;

import java.util.Collection;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;
import java.util.TreeSet;
import java.util.function.BinaryOperator;
import java.util.function.Function;
import java.util.stream.Stream;

/** Common resolvers. */
public final class Resolvers {

  private Resolvers() {}

  /**
   * Keeps the latest version by hybrid clock timestamp, breaking ties by dot, and discards the
   * rest. If the latest version is a deletion, the key is deleted.
   *
   * @return the resolver
   */
  public static Resolver lastWriter() {
    return versions ->
        versions.stream()
            .max(Comparator.comparing(Version::writtenAt).thenComparing(Version::dot))
            .flatMap(Version::value);
  }

  /**
   * Merges values pairwise, for example by taking the larger number. A value wins over a deletion.
   *
   * @param <T> the decoded type
   * @param decode decodes a value
   * @param merge merges two values; must be commutative, associative and idempotent
   * @param encode encodes a value; must produce the same output for equal inputs
   * @return the resolver
   */
  public static <T> Resolver merging(
      Function<? super Value, ? extends T> decode,
      BinaryOperator<T> merge,
      Function<? super T, Value> encode) {
    return versions -> values(versions).<T>map(decode).reduce(merge).map(encode);
  }

  /**
   * Takes the union of sets, treating deletions as empty sets. An item that one writer removed
   * reappears if another sibling still contains it. To support removal, store the removals in the
   * set as well.
   *
   * @param <T> the item type
   * @param decode decodes the items of a value
   * @param encode encodes the items, which are sorted and distinct
   * @return the resolver
   */
  public static <T extends Comparable<? super T>> Resolver union(
      Function<? super Value, ? extends Collection<T>> decode,
      Function<? super Collection<T>, Value> encode) {
    return versions -> {
      TreeSet<T> items = new TreeSet<>();
      values(versions).forEach(value -> items.addAll(decode.apply(value)));
      return Optional.of(encode.apply(items));
    };
  }

  private static Stream<Value> values(List<Version> versions) {
    return versions.stream().map(Version::value).flatMap(Optional::stream);
  }
}
