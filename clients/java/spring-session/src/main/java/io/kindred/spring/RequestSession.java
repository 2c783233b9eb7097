package io.kindred.spring;

import io.kindred.client.Bytes;
import io.kindred.client.Value;
import io.kindred.client.ValueCodec;
import io.kindred.spring.StoredSession.Changes;
import java.time.Duration;
import java.time.Instant;
import java.util.HashMap;
import java.util.HashSet;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.function.BiConsumer;
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.springframework.session.Session;

/** One request's copy of a session, which records what the request changes. */
final class RequestSession implements Session {

  private final ValueCodec<Object> codec;

  /** The attributes that the request has read or set, where null means removed. */
  private final Map<String, Object> values = new HashMap<>();

  private final Set<String> unsaved = new HashSet<>();
  private StoredSession base;
  private boolean isNew;
  private String id;
  private Instant accessed;
  private Optional<Duration> newTimeout = Optional.empty();

  RequestSession(StoredSession base, boolean isNew, ValueCodec<Object> codec) {
    this.base = base;
    this.isNew = isNew;
    this.codec = codec;
    this.id = base.id().value();
    this.accessed = base.accessed();
  }

  /**
   * Passes the changes since the last successful save, if there are any, to {@code write}. Its
   * second argument is true if the session has never been stored.
   */
  synchronized void save(BiConsumer<Changes, Boolean> write) {
    boolean isUnchanged =
        unsaved.isEmpty()
            && newTimeout.isEmpty()
            && id.equals(base.id().value())
            && accessed.equals(base.accessed());
    if (isUnchanged && !isNew) {
      return;
    }
    Map<String, Optional<Bytes>> attributes = new HashMap<>();
    for (String name : unsaved) {
      attributes.put(
          name, Optional.ofNullable(values.get(name)).map(value -> codec.encode(value).data()));
    }
    Changes changes = new Changes(base, id, accessed, newTimeout, attributes);
    write.accept(changes, isNew);
    base = changes.applyTo(base).orElseThrow();
    isNew = false;
    newTimeout = Optional.empty();
    unsaved.clear();
  }

  @Override
  public synchronized String getId() {
    return id;
  }

  @Override
  public synchronized String changeSessionId() {
    id = SessionIds.withNewSecret(id);
    return id;
  }

  @Override
  @SuppressWarnings("unchecked")
  public synchronized <T> T getAttribute(String name) {
    if (!values.containsKey(name)) {
      stored(name).ifPresent(data -> values.put(name, codec.decode(new Value(data))));
    }
    return (T) values.get(name);
  }

  @Override
  public synchronized Set<String> getAttributeNames() {
    return Stream.concat(base.attributes().keySet().stream(), values.keySet().stream())
        .filter(this::has)
        .collect(Collectors.toSet());
  }

  @Override
  public synchronized void setAttribute(String name, Object value) {
    // Spring Security removes attributes that are absent. That must not undo a concurrent change.
    if (value != null || has(name)) {
      values.put(name, value);
      unsaved.add(name);
    }
  }

  @Override
  public void removeAttribute(String name) {
    setAttribute(name, null);
  }

  @Override
  public synchronized Instant getCreationTime() {
    return base.created();
  }

  @Override
  public synchronized void setLastAccessedTime(Instant time) {
    accessed = time;
  }

  @Override
  public synchronized Instant getLastAccessedTime() {
    return accessed;
  }

  @Override
  public synchronized void setMaxInactiveInterval(Duration interval) {
    newTimeout = Optional.of(interval);
  }

  @Override
  public synchronized Duration getMaxInactiveInterval() {
    return newTimeout.orElse(base.timeout().value());
  }

  @Override
  public synchronized boolean isExpired() {
    Duration timeout = getMaxInactiveInterval();
    return !timeout.isNegative() && !Instant.now().isBefore(accessed.plus(timeout));
  }

  private boolean has(String name) {
    return values.containsKey(name) ? values.get(name) != null : stored(name).isPresent();
  }

  private Optional<Bytes> stored(String name) {
    return Optional.ofNullable(base.attributes().get(name)).flatMap(StoredSession.Versioned::value);
  }
}
