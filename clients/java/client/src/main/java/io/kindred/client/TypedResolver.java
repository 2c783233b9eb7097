package io.kindred.client;

import java.util.List;

/**
 * Merges the siblings of a {@link TypedBucket}. Several clients may resolve the same siblings at
 * once, so the result must depend only on the values.
 *
 * @param <T> the value type
 */
@FunctionalInterface
public interface TypedResolver<T> {

  /**
   * Merges the siblings.
   *
   * @param siblings at least one value, oldest first, without the deletions
   * @return the merged value
   */
  T resolve(List<T> siblings);

  /**
   * Keeps the latest value and discards the rest. A value wins over a concurrent deletion.
   *
   * @param <T> the value type
   * @return the resolver
   */
  static <T> TypedResolver<T> lastWriter() {
    return siblings -> siblings.get(siblings.size() - 1);
  }
}
