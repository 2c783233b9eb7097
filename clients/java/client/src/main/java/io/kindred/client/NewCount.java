package io.kindred.client;

import java.util.List;

/**
 * The count of one counter after a transaction.
 *
 * @param key the counter's key
 * @param path the counter's field in a map, or empty for the key's top-level value
 * @param count the count
 */
public record NewCount(Key key, List<String> path, long count) {}
