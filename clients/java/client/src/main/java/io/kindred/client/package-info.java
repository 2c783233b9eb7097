/**
 * The Java client for Kindred, a Dynamo-style key-value store.
 *
 * <p>Start with the blocking {@link io.kindred.client.KindredClient}, or with {@link
 * io.kindred.client.KindredAsyncClient}, which returns {@link
 * java.util.concurrent.CompletableFuture}s. Both share one engine, and all results are immutable.
 * An absent key or a conflict is a result rather than an error; see {@link
 * io.kindred.client.GetResult}.
 */
package io.kindred.client;
