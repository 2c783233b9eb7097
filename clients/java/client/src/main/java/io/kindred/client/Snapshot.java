package io.kindred.client;

import java.util.Optional;

/**
 * The value of a key at the time of a read.
 *
 * @param <T> the value type
 * @param value the value, or empty if the key is absent
 * @param unchanged a condition for {@link Transaction#check} that is true as long as the key stays
 *     in this state
 */
public record Snapshot<T>(Optional<T> value, Condition unchanged) {}
