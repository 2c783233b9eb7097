package io.kindred.client;

import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;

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
    boolean local = isLocal(options.write().flatMap(WriteOptions::consistency));
    if (local || !client.engine().pool().regions().exist()) {
      return majority(client, key, local, minimum);
    }
    ReadOptions inherited = client.defaultRead().withAllVersions().toBuilder().fallback().build();
    return client
        .get(key, atLeast(inherited, minimum))
        .thenCompose(
            found -> {
              Optional<Consistency> achieved = found.report().achieved();
              return achieved.filter(MAJORITIES::contains).isPresent()
                  ? CompletableFuture.completedFuture(found)
                  : majority(client, key, isLocal(achieved), minimum);
            });
  }

  private static CompletableFuture<GetResult> majority(
      KindredAsyncClient client, Key key, boolean local, Optional<CausalContext> minimum) {
    ReadOptions level = ReadOptions.at(local ? Consistency.LOCAL_QUORUM : Consistency.QUORUM);
    CompletableFuture<GetResult> read = client.get(key, atLeast(level, minimum));
    read.thenAccept(
        found ->
            found.report().region().ifPresent(name -> client.engine().pool().regions().seen()));
    return read;
  }

  private static boolean isLocal(Optional<Consistency> level) {
    return level.filter(LOCAL::contains).isPresent();
  }

  private static ReadOptions atLeast(ReadOptions read, Optional<CausalContext> minimum) {
    return minimum.map(least -> read.toBuilder().minContext(least).build()).orElse(read);
  }
}
