package io.kindred.client;

import io.grpc.Context;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;

/** Chooses the level of an update's reads, which must reach a majority but should stay local. */
final class UpdateReads {

  private static final Set<Consistency> LOCAL =
      Set.of(Consistency.LOCAL_ONE, Consistency.LOCAL_QUORUM);
  private static final Set<Consistency> MAJORITIES =
      Set.of(
          Consistency.QUORUM,
          Consistency.LOCAL_QUORUM,
          Consistency.EACH_QUORUM,
          Consistency.ALL,
          Consistency.LINEARIZABLE);

  private UpdateReads() {}

  static boolean impliesRegions(Optional<Consistency> level) {
    return isLocal(level) || level.equals(Optional.of(Consistency.EACH_QUORUM));
  }

  /**
   * Reads a majority, unless the update has its own read options. With regions, reads at the
   * client's or the bucket's default level, and reads again if that was less than a majority.
   */
  static CompletableFuture<GetResult> read(
      KindredAsyncClient client, Key key, UpdateOptions options, Optional<CausalContext> minimum) {
    if (options.read().isPresent()) {
      return client.get(key, atLeast(options.read().get(), minimum));
    }
    if (isLocal(options.write().flatMap(WriteOptions::consistency))) {
      return majority(client, key, true, minimum);
    }
    if (client.engine().pool().regions().exist()) {
      return atDefault(client, key, minimum, null);
    }
    CompletableFuture<GetResult> first = majority(client, key, false, minimum);
    // The cluster may have regions that are cut off from each other. The next read shows whether it
    // has any.
    CompletableFuture<GetResult> result =
        first.exceptionallyComposeAsync(
            error ->
                (error instanceof CompletionException ? error.getCause() : error)
                            instanceof KindredException failure
                        && failure.reason() == ErrorReason.NOT_ENOUGH_REPLICAS
                    ? atDefault(client, key, minimum, failure)
                    : CompletableFuture.failedFuture(error),
            inCurrentContext(client.engine()));
    result.whenComplete((found, error) -> first.cancel(true));
    return result;
  }

  /** Reads at the default level. Without regions, fails with the failure of an earlier read. */
  private static CompletableFuture<GetResult> atDefault(
      KindredAsyncClient client,
      Key key,
      Optional<CausalContext> minimum,
      KindredException failure) {
    ReadOptions inherited = client.defaultRead().withAllVersions().toBuilder().fallback().build();
    return client
        .get(key, atLeast(inherited, minimum))
        .thenComposeAsync(
            found -> {
              if (!client.engine().pool().regions().exist()) {
                return CompletableFuture.failedFuture(failure);
              }
              Optional<Consistency> achieved = found.report().achieved();
              return achieved.filter(MAJORITIES::contains).isPresent()
                  ? CompletableFuture.completedFuture(found)
                  : majority(client, key, isLocal(achieved), minimum);
            },
            inCurrentContext(client.engine()));
  }

  /** Gives a later read the update's deadline, cancellation and trace. */
  private static Executor inCurrentContext(Engine engine) {
    Context context = Context.current();
    Trace trace = engine.trace();
    return task ->
        engine.inTrace(
            trace,
            () -> {
              context.run(task);
              return null;
            });
  }

  private static CompletableFuture<GetResult> majority(
      KindredAsyncClient client, Key key, boolean local, Optional<CausalContext> minimum) {
    ReadOptions level = ReadOptions.at(local ? Consistency.LOCAL_QUORUM : Consistency.QUORUM);
    return client.get(key, atLeast(level, minimum));
  }

  private static boolean isLocal(Optional<Consistency> level) {
    return level.filter(LOCAL::contains).isPresent();
  }

  private static ReadOptions atLeast(ReadOptions read, Optional<CausalContext> minimum) {
    return minimum.map(least -> read.toBuilder().minContext(least).build()).orElse(read);
  }
}
