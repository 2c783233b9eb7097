package io.kindred.client;

import io.kindred.v1.GetHistoryResponse;
import java.time.Instant;
import java.util.List;
import java.util.Optional;
import java.util.function.Function;

/**
 * The writes of one key.
 *
 * @param <V> the value type
 * @param entries the entries, newest first
 * @param reaches the earliest time for which the history knows the key's state
 * @param cut why the history doesn't reach further back, or empty if no write is missing
 */
public record History<V>(List<HistoryEntry<V>> entries, Instant reaches, Optional<Cut> cut) {

  /** Why earlier writes may be missing. A later release can add constants. */
  public enum Cut {
    /** The key has had more writes than the bucket keeps. */
    COUNT,
    /** Earlier writes are too old, or were made while the bucket kept no history. */
    AGE,
    /** The entries have reached the size limit of one key. */
    BYTES,
    /** A purge has erased the earlier writes. */
    PURGE,
    /** The node has named a cause that this client doesn't know. */
    OTHER
  }

  static History<Value> of(GetHistoryResponse response) {
    return new History<>(
        response.getEntriesList().stream().map(HistoryEntry::of).toList(),
        Responses.instant(response.getReaches()),
        switch (response.getCut()) {
          case CUT_UNSPECIFIED -> Optional.empty();
          case CUT_COUNT -> Optional.of(Cut.COUNT);
          case CUT_AGE -> Optional.of(Cut.AGE);
          case CUT_BYTES -> Optional.of(Cut.BYTES);
          case CUT_PURGE -> Optional.of(Cut.PURGE);
          case UNRECOGNIZED -> Optional.of(Cut.OTHER);
        });
  }

  <T> History<T> decoded(Function<V, T> decode) {
    return new History<>(
        entries.stream().map(entry -> entry.decoded(decode)).toList(), reaches, cut);
  }
}
