package io.kindred.spring;

import io.kindred.client.Bytes;
import io.kindred.client.Key;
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
import java.util.stream.Collectors;
import java.util.stream.Stream;
import org.springframework.session.Session;

/** One request's copy of a session, which records what the request changes. */
final class RequestSession implements Session {

  /** What a session needs from its repository. */
  interface Storage {
    ValueCodec<Object> codec();

    /** Returns the form in which to store a new ID. */
    String storedForm(String id);

    /** Returns the key for a new session. */
    Key newKey(String id);

    void write(Key key, Changes changes, boolean isNew);

    /**
     * Makes a logout with {@code id} also end the session of {@code oldId}, during this request.
     */
    void link(String id, String oldId);
  }

  private enum State {
    NEW,
    STORED,
    /**
     * The ID has been replaced. Spring deletes only a session that it has found, so the request
     * gets an empty one that can log out. A change turns it into a new session with another ID.
     */
    REPLACED
  }

  private final Storage storage;

  /** The attributes that the request has read or set, where null means removed. */
  private final Map<String, Object> values = new HashMap<>();

  private final Set<String> unsaved = new HashSet<>();
  private StoredSession base;
  private State state;
  private Key key;
  private String id;
  private String storedId;
  private Instant accessed;
  private Optional<Duration> newTimeout = Optional.empty();

  private RequestSession(Storage storage, State state, Key key, String id, StoredSession base) {
    this.storage = storage;
    this.state = state;
    this.key = key;
    this.id = id;
    this.base = base;
    this.storedId = base.id().value();
    this.accessed = base.accessed();
  }

  static RequestSession create(Storage storage, Duration timeout) {
    String id = SessionIds.create();
    StoredSession empty = StoredSession.create(storage.storedForm(id), Instant.now(), timeout);
    return new RequestSession(storage, State.NEW, storage.newKey(id), id, empty);
  }

  static RequestSession loaded(Storage storage, Key key, String id, StoredSession stored) {
    return new RequestSession(storage, State.STORED, key, id, stored);
  }

  static RequestSession replaced(Storage storage, String oldId, Duration timeout) {
    RequestSession session = create(storage, timeout);
    session.state = State.REPLACED;
    session.id = oldId;
    return session;
  }

  /** Writes the changes since the last successful save, if there are any. */
  synchronized void save() {
    boolean isUnchanged =
        unsaved.isEmpty()
            && newTimeout.isEmpty()
            && storedId.equals(base.id().value())
            && accessed.equals(base.accessed());
    if (state == State.REPLACED || (state == State.STORED && isUnchanged)) {
      return;
    }
    ValueCodec<Object> codec = storage.codec();
    Map<String, Optional<Bytes>> attributes = new HashMap<>();
    for (String name : unsaved) {
      attributes.put(
          name, Optional.ofNullable(values.get(name)).map(value -> codec.encode(value).data()));
    }
    Changes changes = new Changes(base, storedId, accessed, newTimeout, attributes);
    storage.write(key, changes, state == State.NEW);
    base = changes.applyTo(base).orElseThrow();
    state = State.STORED;
    newTimeout = Optional.empty();
    unsaved.clear();
  }

  @Override
  public synchronized String getId() {
    return id;
  }

  @Override
  public synchronized String changeSessionId() {
    if (state == State.REPLACED) {
      leaveReplacedId();
    } else {
      setId(SessionIds.withNewSecret(id));
    }
    return id;
  }

  @Override
  @SuppressWarnings("unchecked")
  public synchronized <T> T getAttribute(String name) {
    if (!values.containsKey(name)) {
      stored(name).ifPresent(data -> values.put(name, storage.codec().decode(new Value(data))));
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
      leaveReplacedId();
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

  private void leaveReplacedId() {
    if (state != State.REPLACED) {
      return;
    }
    String oldId = id;
    setId(SessionIds.create());
    base = StoredSession.create(storedId, base.created(), base.timeout().value());
    key = storage.newKey(id);
    state = State.NEW;
    storage.link(id, oldId);
  }

  private void setId(String newId) {
    id = newId;
    storedId = storage.storedForm(newId);
  }

  private boolean has(String name) {
    return values.containsKey(name) ? values.get(name) != null : stored(name).isPresent();
  }

  private Optional<Bytes> stored(String name) {
    return Optional.ofNullable(base.attributes().get(name)).flatMap(StoredSession.Versioned::value);
  }
}
