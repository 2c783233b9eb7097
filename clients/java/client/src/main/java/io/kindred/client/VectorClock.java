package io.kindred.client;

import java.io.Serializable;
import java.util.List;

/**
 * A summary of the writes that a writer had seen.
 *
 * <p>Version x happened before version y if and only if y's clock covers x's dot. If neither clock
 * covers the other version's dot, the versions are concurrent.
 *
 * @param entries at most one entry per replica and epoch; an entry (r, e, n) covers counters 1 to n
 */
public record VectorClock(List<Dot> entries) implements Serializable {

  public VectorClock {
    entries = List.copyOf(entries);
  }

  /**
   * Returns whether this clock includes a write.
   *
   * @param dot the write's dot
   * @return true if this clock covers the dot
   */
  public boolean covers(Dot dot) {
    return entries.stream()
        .anyMatch(
            entry ->
                entry.replica() == dot.replica()
                    && entry.epoch() == dot.epoch()
                    && entry.counter() >= dot.counter());
  }
}
