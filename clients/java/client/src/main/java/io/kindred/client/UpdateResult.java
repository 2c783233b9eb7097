package io.kindred.client;

import java.util.Optional;

/**
 * The result of an update.
 *
 * @param value the key's current value, or empty if it has none
 * @param context the context for the next write of the key
 * @param versionsHeld the number of versions that the key had when the update finished. Siblings
 *     can remain if there is no resolver, if another update is merging them, or if this update
 *     timed out before merging them.
 */
public record UpdateResult(Optional<Value> value, CausalContext context, int versionsHeld) {}
