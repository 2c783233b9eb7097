package io.kindred.client;

/**
 * The result of a write, and what the write has returned in addition.
 *
 * @param <R> the type of the write's result
 * @param <V> the type of the returned value
 * @param result the result that the plain write has
 * @param value the previous or current state of a key, or the new counts of a transaction
 */
public record Returned<R, V>(R result, V value) {}
