package io.kindred.spring;

import io.kindred.client.Bytes;
import io.kindred.client.Value;
import java.io.ByteArrayInputStream;
import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.time.Duration;
import java.time.Instant;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.TreeMap;

/**
 * The stored form of a session, in which each attribute is a last-write-wins register.
 *
 * @param id the current session ID, which is hashed unless hashing was off when it was set
 * @param previousId the ID before the last change, or empty
 * @param timeout the maximum inactive interval, which is negative if the session never expires
 * @param attributes the serialized attributes, where an empty value records a removal
 */
record StoredSession(
    Versioned<String> id,
    String previousId,
    Instant created,
    Instant accessed,
    Versioned<Duration> timeout,
    Map<String, Versioned<Optional<Bytes>>> attributes) {

  /** The first byte of a stored session. Changing it makes existing sessions unreadable. */
  private static final int FORMAT = 1;

  /** A removal matters only until the siblings that predate it have been merged. */
  private static final int REMOVALS_MAX = 256;

  /** A value, and a number that is greater than that of every change that its writer had seen. */
  record Versioned<T>(T value, long generation) {
    Versioned<T> latest(Versioned<T> later) {
      return generation > later.generation ? this : later;
    }
  }

  /**
   * What one request changed.
   *
   * @param base the session as the request last loaded or saved it
   * @param id the stored form of the session's ID, which the request may have changed
   */
  record Changes(
      StoredSession base,
      String id,
      Instant accessed,
      Optional<Duration> timeout,
      Map<String, Optional<Bytes>> attributes) {

    /** Returns the session to store, or empty if the request has lost its access to the session. */
    Optional<StoredSession> applyTo(StoredSession current) {
      String loadedId = base.id.value;
      if (current.id.value.equals(loadedId) || current.id.value.equals(id)) {
        return Optional.of(apply(current, current));
      }
      if (!id.equals(loadedId)) {
        // Two logins raced. The later one must not inherit what the other user has stored.
        return Optional.of(apply(base, current));
      }
      return current.previousId.equals(loadedId)
          ? Optional.of(apply(current, current))
          : Optional.empty();
    }

    private StoredSession apply(StoredSession target, StoredSession replaced) {
      long generation = replaced.generation() + 1;
      Map<String, Versioned<Optional<Bytes>>> changed = new TreeMap<>(target.attributes);
      attributes.forEach((name, value) -> changed.put(name, new Versioned<>(value, generation)));
      boolean changesId = !id.equals(base.id.value);
      // An application can move the access time back to make a session expire.
      boolean setsAccessed = accessed.isAfter(target.accessed) || accessed.isBefore(base.accessed);
      return new StoredSession(
          changesId ? new Versioned<>(id, generation) : target.id,
          changesId ? base.id.value : target.previousId,
          target.created,
          setsAccessed ? accessed : target.accessed,
          timeout.map(value -> new Versioned<>(value, generation)).orElse(target.timeout),
          withoutOldRemovals(changed));
    }
  }

  static StoredSession create(String id, Instant now, Duration timeout) {
    return new StoredSession(
        new Versioned<>(id, 0), "", now, now, new Versioned<>(timeout, 0), Map.of());
  }

  /** Keeps the latest change of each attribute. In a tie, the change in {@code later} wins. */
  StoredSession merge(StoredSession later) {
    boolean keepsId =
        Comparator.<Versioned<String>>comparingLong(Versioned::generation)
                .thenComparing(Versioned::value)
                .compare(id, later.id)
            > 0;
    StoredSession winner = keepsId ? this : later;
    String otherId = (keepsId ? later : this).id.value;
    if (!otherId.equals(winner.id.value) && !otherId.equals(winner.previousId)) {
      // Two logins raced, and may belong to different users.
      return winner;
    }
    Map<String, Versioned<Optional<Bytes>>> merged = new TreeMap<>(attributes);
    later.attributes.forEach((name, value) -> merged.merge(name, value, Versioned::latest));
    return new StoredSession(
        winner.id,
        winner.previousId,
        created,
        Collections.max(List.of(accessed, later.accessed)),
        timeout.latest(later.timeout),
        merged);
  }

  Value encode() {
    ByteArrayOutputStream bytes = new ByteArrayOutputStream();
    try (DataOutputStream out = new DataOutputStream(bytes)) {
      out.writeByte(FORMAT);
      out.writeUTF(id.value);
      out.writeLong(id.generation);
      out.writeUTF(previousId);
      out.writeLong(created.toEpochMilli());
      out.writeLong(accessed.toEpochMilli());
      out.writeLong(timeout.value.toMillis());
      out.writeLong(timeout.generation);
      out.writeInt(attributes.size());
      for (Map.Entry<String, Versioned<Optional<Bytes>>> entry : attributes.entrySet()) {
        Optional<Bytes> data = entry.getValue().value;
        out.writeUTF(entry.getKey());
        out.writeInt(data.map(Bytes::size).orElse(-1));
        out.write(data.orElse(Bytes.EMPTY).toByteArray());
        out.writeLong(entry.getValue().generation);
      }
    } catch (IOException e) {
      throw new UncheckedIOException("cannot encode the session", e);
    }
    return Value.of(bytes.toByteArray());
  }

  static StoredSession decode(Value value) {
    byte[] bytes = value.data().toByteArray();
    try (DataInputStream in = new DataInputStream(new ByteArrayInputStream(bytes))) {
      if (in.readByte() != FORMAT) {
        throw new IOException("unknown format");
      }
      return new StoredSession(
          new Versioned<>(in.readUTF(), in.readLong()),
          in.readUTF(),
          Instant.ofEpochMilli(in.readLong()),
          Instant.ofEpochMilli(in.readLong()),
          new Versioned<>(Duration.ofMillis(in.readLong()), in.readLong()),
          readAttributes(in));
    } catch (IOException e) {
      throw new UncheckedIOException("the stored value is not a Spring session", e);
    }
  }

  private static Map<String, Versioned<Optional<Bytes>>> readAttributes(DataInputStream in)
      throws IOException {
    Map<String, Versioned<Optional<Bytes>>> attributes = new TreeMap<>();
    for (int left = in.readInt(); left > 0; left--) {
      String name = in.readUTF();
      int size = in.readInt();
      Optional<Bytes> data =
          size < 0 ? Optional.empty() : Optional.of(Bytes.copyOf(in.readNBytes(size)));
      attributes.put(name, new Versioned<>(data, in.readLong()));
    }
    return attributes;
  }

  private long generation() {
    return attributes.values().stream()
        .map(Versioned::generation)
        .reduce(Math.max(id.generation, timeout.generation), Math::max);
  }

  private static Map<String, Versioned<Optional<Bytes>>> withoutOldRemovals(
      Map<String, Versioned<Optional<Bytes>>> attributes) {
    attributes.keySet().stream()
        .filter(name -> attributes.get(name).value.isEmpty())
        .sorted(Comparator.comparingLong(name -> -attributes.get(name).generation))
        .skip(REMOVALS_MAX)
        .toList()
        .forEach(attributes::remove);
    return attributes;
  }
}
