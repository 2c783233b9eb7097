package io.kindred.client;

import java.util.Optional;

/**
 * The result of an update.
 *
 * @param value the key's current value, or empty if it has none
 * @param context the context for the next write of the key
 * @param versionsHeld the number of versions that the key had; more than 1 if there is no resolver,
 *     if other updates are merging the siblings, or if time ran out and the next update will merge
 *     them
 */
public record UpdateResult(Optional<Value> value, CausalContext context, int versionsHeld) {}
