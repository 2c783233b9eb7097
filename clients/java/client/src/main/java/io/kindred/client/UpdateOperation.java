package io.kindred.client;

import io.grpc.Context;
import io.grpc.Status;
import io.kindred.client.GetResult.Conflict;
import io.kindred.client.GetResult.Found;
import io.kindred.v1.PutRequest;
import java.time.Duration;
import java.time.Instant;
import java.util.Comparator;
import java.util.List;
import java.util.Optional;
import java.util.Set;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CompletionException;
import java.util.concurrent.Executor;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * Runs a read-resolve-write cycle. If another client writes first, the cycle is retried until the
 * timeout.
 *
 * <p>The caller's function runs again only if the previous write was definitely not applied. If the
 * write was applied but created siblings, the update merges the siblings without calling the
 * function again.
 *
 * <p>The update stops merging as soon as another writer has seen the version that this update
 * wrote. That writer then takes over the merge. As a result, at least one of the concurrent updates
 * always finishes, and the last one to finish leaves a single version.
 */
final class UpdateOperation {

  /** Error reasons indicating that the update lost a race to another client. */
  private static final Set<ErrorReason> LOST_RACE =
      Set.of(
          ErrorReason.TOO_MANY_SIBLINGS,
          ErrorReason.CONFLICT,
          ErrorReason.KEY_EXISTS,
          ErrorReason.CONTEXT_NOT_REACHED);

  private final KindredAsyncClient client;
  private final Engine engine;
  private final Key key;
  private final Update.Step step;
  private final UpdateOptions options;
  private final Optional<Resolver> resolver;
  private final Optional<CausalContext> seen;
  private final Context context = Context.current();
  private final Executor callbacks = Blocking.callbacks();
  private final CompletableFuture<UpdateResult> result = new CompletableFuture<>();

  /** The in-flight read or write, which is canceled along with the update. */
  private volatile CompletableFuture<?> current = CompletableFuture.completedFuture(null);

  private final Trace trace;
  private long deadlineNanos;
  private volatile boolean inFunction;
  private int begun;
  private int resolved;
  private int races;
  private long cycleStartNanos;
  private Instant readAt;

  /**
   * Creates the operation without starting it.
   *
   * @param engine provides the timeout and schedules retries
   * @param seen the session's minimum context for the first read
   */
  UpdateOperation(
      KindredAsyncClient client,
      Engine engine,
      Key key,
      Update.Step step,
      UpdateOptions options,
      Optional<Resolver> resolver,
      Optional<CausalContext> seen) {
    this.client = client;
    this.engine = engine;
    this.trace = engine.trace();
    this.key = key;
    this.step = step;
    this.options = options;
    this.resolver = resolver;
    this.seen = seen;
  }

  CompletableFuture<UpdateResult> start() {
    result.whenComplete(
        (value, error) -> {
          if (result.isCancelled()) {
            current.cancel(true);
          }
        });
    CompletableFuture<Void> started =
        engine.updates().enter(key, engine.timeoutNow(), result, () -> inFunction);
    if (started.isDone()) {
      read();
      return result;
    }
    // The read reports a cancellation.
    Context.CancellationListener listener = canceled -> started.complete(null);
    context.addListener(listener, Runnable::run);
    started.thenRunAsync(
        () -> {
          context.removeListener(listener);
          callbacks.execute(this::read);
        },
        engine.results());
    return result;
  }

  private void read() {
    cycleStartNanos = System.nanoTime();
    readAt = Instant.now();
    if (begun++ == 0) {
      deadlineNanos = cycleStartNanos + engine.timeoutIn(context).toNanos();
    }
    run(() -> UpdateReads.read(client, key, options, seen), this::modify, this::fail);
  }

  private void modify(GetResult state) {
    Optional<Value> value;
    if (state instanceof Found found) {
      value = Optional.of(found.value());
    } else if (state instanceof Conflict conflict) {
      if (resolver.isEmpty()) {
        fail(
            conflict(
                "the key holds "
                    + conflict.versions().size()
                    + " versions, and there is no resolver",
                false,
                conflict.versions(),
                conflict.context(),
                null));
        return;
      }
      value = resolver.get().resolve(conflict.versions());
    } else {
      value = Optional.empty();
    }
    Update update;
    inFunction = true;
    try {
      update = step.apply(value);
    } finally {
      inFunction = false;
    }
    if (update instanceof Update.Keep) {
      result.complete(
          new UpdateResult(value, state.context(), Math.max(1, state.versions().size())));
      return;
    }
    Optional<Value> next =
        update instanceof Update.Put put ? Optional.of(put.value()) : Optional.empty();
    boolean keeps =
        next.isPresent() && options.expiry().orElseGet(Expiry::keep) instanceof Expiry.Keep;
    Instant keptUntil =
        keeps && kept(state).orElse(null) instanceof Expiry.At at ? at.time() : Instant.MAX;
    // If the time had passed before the read, the client's clock is ahead of the cluster's.
    if (readAt.isBefore(keptUntil) && !Instant.now().isBefore(keptUntil)) {
      read();
      return;
    }
    WriteOptions write = options.write().orElse(client.defaultWrite());
    run(
        () -> store(next, state, options.expiry(), begun == 1 ? write : write.anonymous()),
        written -> {
          if (Instant.now().isBefore(keptUntil)) {
            written(next, written);
          } else {
            startOverIfExpired(next, written);
          }
        },
        error -> writeFailed(error, state));
  }

  /**
   * The write has kept an expiration time that may have passed, in which case it stored nothing.
   */
  private void startOverIfExpired(Optional<Value> value, WriteResult written) {
    run(
        () -> UpdateReads.read(client, key, options, Optional.of(written.context())),
        state -> {
          if (state instanceof GetResult.Absent) {
            read();
          } else {
            written(value, written);
          }
        },
        error ->
            fail(
                AppliedException.of(
                    "its value may have expired: " + error.getMessage(), error.code(), error)));
  }

  /**
   * Returns the latest expiration time that was read. It applies if the value is gone when the
   * write arrives. A linearizable key needs no such fallback, because its write fails if the value
   * is gone. A new key has none either, so it gets the bucket's default.
   */
  private static Optional<Expiry> kept(GetResult state) {
    List<Version> values =
        state.versions().stream().filter(version -> !version.isDeletion()).toList();
    boolean isLinearizable = state.revision().isPresent();
    if (values.stream().anyMatch(version -> isLinearizable || version.expireTime().isEmpty())) {
      return Optional.of(Expiry.keep());
    }
    return values.stream()
        .flatMap(version -> version.expireTime().stream())
        .max(Comparator.naturalOrder())
        .map(Expiry::at);
  }

  /** Handles a failure to write the result of the caller's function. */
  private void writeFailed(KindredException error, GetResult state) {
    boolean lost =
        error.outcome() == WriteOutcome.NOT_APPLIED && LOST_RACE.contains(error.reason());
    // A linearizable key's leader replays a write that was applied, so a conflict also rules out
    // the attempts that got no response.
    boolean isFinal = state.revision().isPresent() && error.reason() == ErrorReason.CONFLICT;
    if (!lost && !isFinal) {
      fail(error);
    } else if (begun >= options.attemptsMax() || !pause(this::read)) {
      fail(
          conflict(
              "lost the race to other writers " + begun + " times",
              false,
              state.versions(),
              // Don't use the error's context, which covers versions that this update has not read.
              state.context(),
              error));
    }
  }

  private void written(Optional<Value> value, WriteResult written) {
    UpdateResult done = new UpdateResult(value, written.context(), written.versionsHeld());
    // Back off before merging, so that one of the racing updates can merge the siblings on behalf
    // of the others.
    if (!written.raced()
        || resolver.isEmpty()
        || !pause(() -> resolveSiblings(written.context(), written.dot(), done))) {
      result.complete(done);
    }
  }

  /**
   * Merges the siblings that this update's write created by racing with another write.
   *
   * @param seenLast the minimum context for the read
   * @param written the dot of this update's last write
   * @param done the result to return if time runs out
   */
  private void resolveSiblings(CausalContext seenLast, Dot written, UpdateResult done) {
    cycleStartNanos = System.nanoTime();
    run(
        () -> UpdateReads.read(client, key, options, Optional.of(seenLast)),
        state -> {
          if (!(state instanceof Conflict conflict)) {
            Optional<Value> value = state.versions().stream().findFirst().flatMap(Version::value);
            result.complete(new UpdateResult(value, state.context(), 1));
          } else {
            resolve(conflict, written);
          }
        },
        error -> resolveFailed(error, List.of(), seenLast, done));
  }

  private void resolve(Conflict conflict, Dot written) {
    Optional<Value> value;
    try {
      value = resolver.orElseThrow().resolve(conflict.versions());
    } catch (RuntimeException thrown) {
      fail(notResolved(thrown, conflict.versions(), conflict.context()));
      return;
    }
    UpdateResult merged = new UpdateResult(value, conflict.context(), conflict.versions().size());
    if (conflict.versions().stream().anyMatch(version -> version.clock().covers(written))) {
      result.complete(merged);
      return;
    }
    if (resolved >= options.attemptsMax()) {
      fail(
          conflict(
              "the write was applied, but resolving its siblings lost the race "
                  + resolved
                  + " times",
              true,
              conflict.versions(),
              conflict.context(),
              null));
      return;
    }
    resolved++;
    WriteOptions write = options.write().orElse(client.defaultWrite()).anonymous();
    run(
        // Keep the stored expiration, because merging siblings must not extend the value's
        // lifetime.
        () -> store(value, conflict, Optional.of(Expiry.keep()), write),
        next -> written(value, next),
        error -> {
          if (!LOST_RACE.contains(error.reason())) {
            resolveFailed(error, conflict.versions(), conflict.context(), merged);
          } else if (!pause(() -> resolveSiblings(conflict.context(), written, merged))) {
            result.complete(merged);
          }
        });
  }

  /**
   * Runs the task after a random backoff that grows with each race, so that the same writers don't
   * collide again.
   *
   * @return false if there is no time left, in which case the task does not run
   */
  private boolean pause(Runnable task) {
    races++;
    long now = System.nanoTime();
    Duration wait = engine.raceBackoff(races, Duration.ofNanos(now - cycleStartNanos));
    return now + wait.toNanos() - deadlineNanos < 0 && engine.later(wait, context, task);
  }

  /** Handles a read or write that failed after the update's own write was applied. */
  private void resolveFailed(
      KindredException error, List<Version> versions, CausalContext seenLast, UpdateResult done) {
    if (error.code() == Status.Code.DEADLINE_EXCEEDED) {
      // The update itself succeeded, and the next update resolves the remaining siblings.
      result.complete(done);
    } else {
      fail(notResolved(error, versions, seenLast));
    }
  }

  private ConflictException notResolved(
      Throwable error, List<Version> versions, CausalContext seenLast) {
    return conflict(
        "the write was applied, but its siblings were not resolved: " + error.getMessage(),
        true,
        versions,
        seenLast,
        error);
  }

  private CompletableFuture<WriteResult> store(
      Optional<Value> value, GetResult read, Optional<Expiry> expiry, WriteOptions write) {
    CausalContext context = read.context();
    if (value.isEmpty()) {
      return client.delete(key, DeleteOptions.replacing(context).withWrite(write));
    }
    PutOptions put = PutOptions.replacing(context).withWrite(write);
    Expiry wanted = expiry.orElse(null);
    if (wanted == null || wanted instanceof Expiry.Keep) {
      PutRequest.Builder extra = PutRequest.newBuilder().setInheritsExpiry(true);
      if (wanted == null) {
        extra.setPrefersDefaultTtl(true);
      }
      return client.put(
          key, value.get(), kept(read).map(put::withExpiry).orElse(put), extra.build());
    }
    return client.put(
        key, value.get(), wanted instanceof Expiry.Never ? put : put.withExpiry(wanted));
  }

  private ConflictException conflict(
      String message,
      boolean applied,
      List<Version> versions,
      CausalContext context,
      Throwable cause) {
    Optional<KindredException> failure =
        cause instanceof KindredException known ? Optional.of(known) : Optional.empty();
    return new ConflictException(
        key + ": " + message,
        applied,
        applied ? WriteOutcome.NONE : WriteOutcome.NOT_APPLIED,
        versions,
        context,
        failure.flatMap(KindredException::detail),
        begun + resolved,
        failure.map(KindredException::endpoint).orElse(""),
        cause);
  }

  /** Runs one read or write in the caller's context and passes its result to a callback. */
  private <T> void run(
      Supplier<CompletableFuture<T>> operation,
      Consumer<T> then,
      Consumer<KindredException> otherwise) {
    if (result.isDone()) {
      return;
    }
    try {
      CompletableFuture<T> future = context.call(() -> engine.inTrace(trace, operation));
      current = future;
      if (result.isCancelled()) {
        future.cancel(true);
      }
      future.whenCompleteAsync(
          (value, error) -> {
            try {
              if (error == null) {
                then.accept(value);
              } else if (cause(error) instanceof KindredException known) {
                otherwise.accept(known);
              } else {
                fail(cause(error));
              }
            } catch (RuntimeException | Error thrown) {
              // This exception came from the resolver or the caller's function.
              fail(thrown);
            }
          },
          callbacks);
    } catch (Exception thrown) {
      fail(thrown);
    }
  }

  private void fail(Throwable error) {
    result.completeExceptionally(error);
  }

  private static Throwable cause(Throwable error) {
    return error instanceof CompletionException && error.getCause() != null
        ? error.getCause()
        : error;
  }
}
