package io.kindred.client;

import java.time.Instant;
import java.util.Optional;

/**
 * A counter's value and expiration time.
 *
 * @param value the value, or 0 if the counter does not exist
 * @param expireTime when the counter's key expires, or empty if it is absent or never expires
 */
public record CounterState(long value, Optional<Instant> expireTime) {}
