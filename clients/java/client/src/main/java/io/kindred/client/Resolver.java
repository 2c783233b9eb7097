package io.kindred.client;

import java.util.List;
import java.util.Optional;

/**
 * Merges concurrent versions into one state. Several clients may resolve the same siblings at once,
 * so the merge must be deterministic, commutative, associative and idempotent.
 */
@FunctionalInterface
public interface Resolver {

  /**
   * Merges the siblings.
   *
   * @param versions at least two versions, sorted by dot, which may include deletions
   * @return the merged value, or empty to delete the key
   */
  Optional<Value> resolve(List<Version> versions);
}
