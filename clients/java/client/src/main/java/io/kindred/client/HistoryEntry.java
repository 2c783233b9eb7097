package io.kindred.client;

import java.time.Instant;
import java.util.Optional;
import java.util.function.Function;

/**
 * One write in the history of a key.
 *
 * @param <V> the value type
 * @param version the name of the write
 * @param writtenAt when the write was made, according to the cluster's time
 * @param author the authenticated identity of the writer, or an empty string if there was none
 * @param isDeletion true if the write deleted the key
 * @param value the stored value, or empty for a deletion, a stored null or an error
 * @param error why a typed bucket can't decode the value
 * @param expireTime when the value expires, if it does
 * @param isCurrent true if no later write has replaced this one
 */
public record HistoryEntry<V>(
    String version,
    Instant writtenAt,
    String author,
    boolean isDeletion,
    Optional<V> value,
    Optional<DecodeException> error,
    Optional<Instant> expireTime,
    boolean isCurrent) {

  static HistoryEntry<Value> of(io.kindred.v1.HistoryEntry entry) {
    return new HistoryEntry<>(
        entry.getVersion(),
        Responses.instant(entry.getWrittenAt()),
        entry.getAuthor(),
        !entry.hasValue(),
        entry.hasValue() ? Optional.of(Responses.value(entry.getValue())) : Optional.empty(),
        Optional.empty(),
        entry.hasExpireTime()
            ? Optional.of(Responses.instant(entry.getExpireTime()))
            : Optional.empty(),
        entry.getCurrent());
  }

  <T> HistoryEntry<T> decoded(Function<V, T> decode) {
    Optional<T> typed = Optional.empty();
    Optional<DecodeException> failure = Optional.empty();
    try {
      typed = value.map(decode);
    } catch (DecodeException e) {
      failure = Optional.of(e);
    }
    return new HistoryEntry<>(
        version, writtenAt, author, isDeletion, typed, failure, expireTime, isCurrent);
  }
}
