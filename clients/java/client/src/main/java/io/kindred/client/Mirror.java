package io.kindred.client;

import io.grpc.Context;
import io.grpc.Status;
import io.kindred.v1.KeyChange;
import io.kindred.v1.WatchResponse;
import java.time.Duration;
import java.time.Instant;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicReference;
import java.util.function.Consumer;
import java.util.function.Supplier;

/**
 * The keys under a prefix, served from memory. A background thread follows their changes.
 *
 * <pre>{@code
 * try (Mirror<Boolean> flags = client.bucket("config", Boolean.class).mirror("flags/")) {
 *   boolean isOn = flags.get("flags/checkout").orElse(false);
 * }
 * }</pre>
 *
 * <p>During an outage or a reload, the mirror serves its old copy, and {@link #staleSince()} says
 * so. Reads throw a {@link KindredException} after the mirror has been closed, or after an error
 * has ended its watch. This class is thread-safe. All readers share the values, so don't modify
 * them.
 *
 * @param <T> the value type
 */
public final class Mirror<T> implements AutoCloseable {

  private static final Duration TICK = Duration.ofSeconds(1);

  private final TypedValues<T> values;
  private final Watch watch;
  private final LocalCopy<T> copy = new LocalCopy<>();
  private final List<Consumer<List<TypedEvent<T>>>> listeners = new CopyOnWriteArrayList<>();
  private final CompletableFuture<Void> loaded = new CompletableFuture<>();
  private final AtomicReference<KindredException> ended = new AtomicReference<>();
  private final Context.CancellableContext context = Context.ROOT.withCancellation();

  /** Keeps the listeners' calls in the order of the steps. Readers don't take this lock. */
  private final Object steps = new Object();

  private Mirror(TypedValues<T> values, Watch watch) {
    this.values = values;
    this.watch = watch;
  }

  static <T> Mirror<T> load(TypedValues<T> values, Watch watch) {
    Mirror<T> mirror = new Mirror<>(values, watch);
    watch.onConnectionChange(
        error -> error.ifPresent(cause -> mirror.copy.markStale(Instant.now())));
    Thread thread = new Thread(mirror.context.wrap(mirror::follow), "kindred-mirror");
    thread.setDaemon(true);
    thread.start();
    Blocking.call(
        () -> {
          Context.current().addListener(canceled -> mirror.closeUnlessLoaded(), Runnable::run);
          return mirror.loaded;
        });
    mirror.tickLater();
    return mirror;
  }

  /**
   * Reads a key from memory.
   *
   * @param key the key
   * @return the value, or empty if the key is absent
   * @throws KindredException if the value can't be decoded or resolved
   */
  public Optional<T> get(String key) {
    TypedEvent<T> state = open().get(Utf8.encode(key)).orElse(null);
    if (state instanceof TypedEvent.Unreadable<T> unreadable) {
      throw unreadable.error();
    }
    return state instanceof TypedEvent.Changed<T> changed
        ? Optional.ofNullable(changed.value())
        : Optional.empty();
  }

  /**
   * Returns a snapshot of the readable entries.
   *
   * @return an unmodifiable map that iterates in the byte order of its keys
   */
  public Map<String, T> entries() {
    return open().entries();
  }

  /**
   * Returns when the mirror noticed a disconnection or a gap.
   *
   * @return the time, or empty if the mirror is following the cluster
   */
  public Optional<Instant> staleSince() {
    return open().staleSince();
  }

  /**
   * Adds a listener, which runs on a background thread after each step and must not block.
   *
   * @param listener receives a Changed, Deleted or Unreadable event for each key that has changed
   */
  public void onChange(Consumer<List<TypedEvent<T>>> listener) {
    listeners.add(Objects.requireNonNull(listener, "listener"));
  }

  /** Ends the watch. */
  @Override
  public void close() {
    end(new KindredException("the mirror is closed", Status.Code.CANCELLED, WriteOutcome.NONE));
  }

  private void closeUnlessLoaded() {
    if (!loaded.isDone()) {
      close();
    }
  }

  private void end(KindredException cause) {
    ended.compareAndSet(null, cause);
    loaded.completeExceptionally(ended.get());
    context.cancel(null);
  }

  private LocalCopy<T> open() {
    KindredException cause = ended.get();
    if (cause != null) {
      throw cause;
    }
    return copy;
  }

  private void follow() {
    try {
      while (true) {
        followUntilReplay();
        copy.reload(Instant.now());
        watch.forgetPosition();
      }
    } catch (KindredException e) {
      end(e);
    } finally {
      // Any other exception also reaches the thread's handler.
      end(
          new KindredException(
              "the mirror's thread has failed", Status.Code.INTERNAL, WriteOutcome.NONE));
    }
  }

  private void followUntilReplay() {
    ResumedStream<WatchResponse> messages = watch.open();
    try {
      while (true) {
        WatchResponse message = messages.next().orElseThrow();
        if (message.getChangesList().stream().anyMatch(KeyChange::getReplayed)) {
          return;
        }
        List<LocalCopy.State<T>> states =
            message.getChangesList().stream().map(this::stateOf).toList();
        step(() -> copy.apply(message, states, Instant.now()));
        watch.used(message);
        if (message.getSynced()) {
          loaded.complete(null);
        }
      }
    } finally {
      messages.close();
    }
  }

  private LocalCopy.State<T> stateOf(KeyChange change) {
    KeyState state = KeyState.of(change.getKey(), change.getState());
    return LocalCopy.State.of(state, values.eventOf(new WatchEvent.Change(state, false)));
  }

  private void tickLater() {
    values.client().async().engine().later(TICK, context, this::tick);
  }

  private void tick() {
    if (ended.get() == null) {
      tickLater();
      step(() -> copy.tick(Instant.now()));
    }
  }

  private void step(Supplier<List<TypedEvent<T>>> step) {
    synchronized (steps) {
      List<TypedEvent<T>> changes = List.copyOf(step.get());
      if (!changes.isEmpty()) {
        listeners.forEach(listener -> tell(listener, changes));
      }
    }
  }

  private void tell(Consumer<List<TypedEvent<T>>> listener, List<TypedEvent<T>> changes) {
    try {
      // Closing the mirror must not cancel the calls that a listener has started.
      Context.ROOT.run(() -> listener.accept(changes));
    } catch (RuntimeException e) {
      System.getLogger(KindredClient.class.getName())
          .log(System.Logger.Level.WARNING, "a mirror's listener has failed", e);
    }
  }
}
