package io.kindred.client;

import java.util.List;
import java.util.Optional;
import java.util.concurrent.atomic.AtomicBoolean;

/** Knows why a client uses only its listed endpoints, and warns about that at most once. */
final class Discovery {

  /** How long the discovered members have to respond before they count as unreachable. */
  static final long UNREACHABLE_NANOS = 3_000_000_000L;

  private final EndpointPool pool;
  private final AtomicBoolean hasWarned = new AtomicBoolean();
  private volatile Optional<String> offReason = Optional.empty();
  private volatile boolean hasReachedMember;

  Discovery(EndpointPool pool) {
    this.pool = pool;
  }

  Optional<String> problem(long nowNanos) {
    return offReason.or(() -> unreachable(nowNanos));
  }

  /** Records whether the latest placement table offers members. */
  void observe(Placement table) {
    offReason = table.discoveryOffReason();
    offReason.filter(reason -> table.warnsAboutDiscovery()).ifPresent(this::warn);
  }

  /** Called when routing can't use a member. */
  void missed() {
    if (!hasReachedMember && !hasWarned.get()) {
      unreachable(System.nanoTime());
    }
  }

  private Optional<String> unreachable(long nowNanos) {
    List<Endpoint> members = pool.discovered();
    if (members.stream().anyMatch(Endpoint::wasReached)) {
      hasReachedMember = true;
    }
    Optional<String> problem =
        members.stream()
            .filter(one -> !hasReachedMember && nowNanos - one.createdNanos() >= UNREACHABLE_NANOS)
            .findAny()
            .map(
                member ->
                    "no discovered member is reachable, such as "
                        + member.address()
                        + "; allow connections to the members' client ports, including the shards'"
                        + " ports");
    problem.ifPresent(this::warn);
    return problem;
  }

  private void warn(String problem) {
    if (!hasWarned.getAndSet(true)) {
      System.getLogger(KindredClient.class.getName())
          .log(
              System.Logger.Level.WARNING,
              "discovery is off, so this client uses only its endpoints: " + problem);
    }
  }
}
