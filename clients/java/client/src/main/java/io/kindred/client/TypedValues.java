package io.kindred.client;

import io.grpc.Status;
import java.util.Comparator;
import java.util.List;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;

/**
 * Converts the keys and values of a typed bucket, and resolves their siblings.
 *
 * @param <T> the value type
 */
record TypedValues<T>(
    KindredClient client, String name, ValueCodec<T> codec, Optional<TypedResolver<T>> resolver) {

  private static final int NAMED_GROUPS_MAX = 10;

  TypedValues {
    Objects.requireNonNull(name, "name");
    Objects.requireNonNull(codec, "codec");
  }

  TypedEvent<T> eventOf(WatchEvent event) {
    if (event instanceof WatchEvent.Change change) {
      String key = nameOf(change.state().key());
      try {
        Optional<Value> stored = storedOf(change.state());
        return stored.isPresent()
            ? new TypedEvent.Changed<>(
                key, decode(change.state().key(), stored.get()), change.replayed())
            : new TypedEvent.Deleted<>(key, change.replayed());
      } catch (DecodeException | ConflictException e) {
        return new TypedEvent.Unreadable<>(key, e);
      }
    }
    return event instanceof WatchEvent.Synced ? new TypedEvent.Synced<>() : new TypedEvent.Gap<>();
  }

  /** Returns a key's name, and fails if a call on a whole bucket has met a grouped key. */
  String nameOf(Key key) {
    if (key.place().hasGroup() && !Place.of(name).hasGroup()) {
      throw hasGroups(key.place());
    }
    return key.key().toUtf8();
  }

  private KindredException hasGroups(Place met) {
    Set<String> names = new TreeSet<>(Set.of(met.group().toStringUtf8()));
    KindredException unlisted = null;
    try (Scan<String> groups = client.groups(name).withLimit(NAMED_GROUPS_MAX - 1)) {
      groups.forEach(names::add);
    } catch (KindredException e) {
      unlisted = e;
    }
    return new KindredException(
        "bucket "
            + met.bucket()
            + " has key groups, such as "
            + names
            + ", whose keys this call can't return: use bucket/group for each group, or call ungrouped to leave them out",
        Status.Code.FAILED_PRECONDITION,
        WriteOutcome.NONE,
        Optional.empty(),
        Optional.empty(),
        1,
        "",
        unlisted);
  }

  Key key(String key) {
    return Key.of(name, key);
  }

  Optional<Value> storedOf(KeyState state) {
    if (state.result().isEmpty()) {
      throw new DecodeException(
          state.key() + " holds a CRDT: read it with counter, set or another data type method",
          null);
    }
    return storedOf(state.key(), state.result().get());
  }

  Optional<T> valueOf(Key key, GetResult result) {
    return storedOf(key, result).map(value -> decode(key, value));
  }

  Optional<Value> storedOf(Key key, GetResult result) {
    return result.fold(
        found -> Optional.of(found.value()),
        conflict ->
            resolverOf(key, false)
                .orElseThrow(() -> unresolved(key, conflict))
                .resolve(conflict.versions()),
        absent -> Optional.empty());
  }

  Optional<Resolver> resolverOf(Key key, boolean writes) {
    if (resolver.isEmpty()) {
      return client.async().resolver(key);
    }
    return Optional.of(
        versions -> {
          List<Value> stored =
              versions.stream()
                  .sorted(Comparator.comparing(Version::writtenAt).thenComparing(Version::dot))
                  .flatMap(version -> version.value().stream())
                  .toList();
          Value merged = encode(resolve(key, stored));
          return Optional.of(writes ? UnknownFields.keep(codec, merged, stored) : merged);
        });
  }

  private static ConflictException unresolved(Key key, GetResult.Conflict conflict) {
    return new ConflictException(
        key
            + ": the key holds "
            + conflict.versions().size()
            + " versions, and there is no resolver: set one with withResolver",
        false,
        WriteOutcome.NONE,
        conflict.versions(),
        conflict.context(),
        Optional.empty(),
        1,
        "",
        null);
  }

  /** Merges values that are sorted oldest first with the typed resolver. */
  T resolve(Key key, List<Value> stored) {
    if (resolver.isEmpty()) {
      throw new KindredException(
          key + " had siblings, but the typed bucket has no resolver: set one with withResolver",
          Status.Code.FAILED_PRECONDITION,
          WriteOutcome.NONE);
    }
    return resolver.get().resolve(stored.stream().map(value -> decode(key, value)).toList());
  }

  /** Decodes the state that a write has returned. */
  Optional<T> returned(Key key, GetResult state) {
    try {
      return valueOf(key, state);
    } catch (DecodeException | ConflictException e) {
      throw AppliedException.of(e.getMessage(), e.code(), e);
    }
  }

  Value encode(T value) {
    return codec.encode(value);
  }

  T decode(Key key, Value stored) {
    try {
      return codec.decode(stored);
    } catch (RuntimeException e) {
      throw new DecodeException("cannot decode " + key + ": " + e.getMessage(), e);
    }
  }
}
