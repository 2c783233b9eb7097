package io.kindred.spring;

import io.grpc.Status;
import io.kindred.client.BucketSettings;
import io.kindred.client.ConflictException;
import io.kindred.client.ErrorReason;
import io.kindred.client.Expiry;
import io.kindred.client.Key;
import io.kindred.client.KindredClient;
import io.kindred.client.KindredException;
import io.kindred.client.Update;
import io.kindred.client.UpdateOptions;
import io.kindred.client.Value;
import io.kindred.client.ValueCodec;
import io.kindred.client.Version;
import io.kindred.spring.StoredSession.Changes;
import java.time.Duration;
import java.util.Collections;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.WeakHashMap;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.TimeUnit;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.concurrent.atomic.AtomicReference;
import java.util.stream.Stream;
import org.springframework.beans.factory.InitializingBean;
import org.springframework.core.serializer.support.DeserializingConverter;
import org.springframework.core.serializer.support.SerializingConverter;
import org.springframework.session.MapSession;
import org.springframework.session.Session;
import org.springframework.session.SessionRepository;
import org.springframework.util.ClassUtils;

/**
 * Stores Spring sessions in Kindred. A request saves only the attributes that it has set or
 * removed, so concurrent requests keep each other's changes. Deleting a session wins over every
 * request that loaded it.
 *
 * <p>Call the setters before the first request. After that, this class is thread-safe.
 */
public final class KindredSessionRepository
    implements SessionRepository<Session>, InitializingBean {

  private static final UpdateOptions MERGING =
      UpdateOptions.DEFAULT.withResolver(KindredSessionRepository::resolve);

  /** A session can have a timeout of zero, but a TTL must be positive. */
  private static final Duration TTL_MIN = Duration.ofSeconds(1);

  /** The server rejects a longer TTL. */
  private static final Duration TTL_MAX = Duration.ofDays(100 * 365);

  private static final int ATTEMPTS_MAX = 10;
  private static final int QUEUE_SECONDS_MAX = 5;

  /** The last pending update of each key. */
  private final Map<Key, CompletableFuture<Void>> pendingUpdates = new ConcurrentHashMap<>();

  /**
   * The replaced ID that a request arrived with, by the ID of the session that it has created
   * instead. An entry lasts as long as the request holds that session.
   */
  private final Map<String, String> replacedIds = Collections.synchronizedMap(new WeakHashMap<>());

  private final RequestSession.Storage storage = new SessionStorage();
  private final KindredClient client;
  private final String bucket;
  private String prefix = "spring-session/";
  private Duration timeout = MapSession.DEFAULT_MAX_INACTIVE_INTERVAL;
  private ValueCodec<Object> codec = javaSerialization();
  private boolean hashIds = true;
  private volatile boolean isBucketChecked;

  /**
   * Creates a repository without sending a request.
   *
   * @param client the client, which the repository doesn't close
   * @param bucket a bucket that keeps siblings or is linearizable
   */
  public KindredSessionRepository(KindredClient client, String bucket) {
    this.client = Objects.requireNonNull(client, "client");
    this.bucket = Objects.requireNonNull(bucket, "bucket");
  }

  /**
   * Sets the prefix of every key. Default: {@code spring-session/}.
   *
   * @param prefix the prefix, which separates applications that share a bucket
   */
  public void setKeyPrefix(String prefix) {
    this.prefix = Objects.requireNonNull(prefix, "prefix");
  }

  /**
   * Sets how long to keep an unused session. Default: 30 minutes.
   *
   * @param interval the interval; if it is negative, only the bucket's default TTL applies
   */
  public void setDefaultMaxInactiveInterval(Duration interval) {
    this.timeout = Objects.requireNonNull(interval, "interval");
  }

  /**
   * Sets how attributes are converted to bytes. Default: Java serialization.
   *
   * @param codec the codec, whose content type and metadata are not stored
   */
  public void setAttributeCodec(ValueCodec<Object> codec) {
    this.codec = Objects.requireNonNull(codec, "codec");
  }

  /**
   * Sets whether to store only hashes of new session IDs. The repository reads sessions of both
   * kinds either way. Default: true.
   *
   * @param hashIds false only while some of the application's servers run release 0.8.0, which
   *     can't find a session by its hash
   */
  public void setHashIds(boolean hashIds) {
    this.hashIds = hashIds;
  }

  /**
   * Connects to the cluster and checks the bucket while the application starts. Otherwise, the
   * first request would spend its timeout on loading and starting gRPC.
   *
   * @throws IllegalStateException if the bucket is a last-write-wins bucket
   */
  @Override
  public void afterPropertiesSet() {
    try {
      checkBucket(storage.newKey(SessionIds.create()));
    } catch (KindredException e) {
      // The application may start before the cluster does. The first save repeats the check.
      System.getLogger(getClass().getName())
          .log(System.Logger.Level.WARNING, "Could not check the session bucket " + bucket, e);
    }
  }

  @Override
  public Session createSession() {
    return RequestSession.create(storage, timeout);
  }

  @Override
  public void save(Session session) {
    if (!(session instanceof RequestSession own)) {
      throw new IllegalArgumentException("the session must come from createSession or findById");
    }
    own.save();
  }

  /**
   * Returns the session, or null if it has ended. An ID that {@link Session#changeSessionId} has
   * replaced gets an empty session, through which a logout can end the current one.
   */
  @Override
  public Session findById(String id) {
    for (Key key : keysOf(id)) {
      // Unlike a get, an update reads all siblings at a quorum, whatever the client's defaults are.
      Optional<Value> value = client.update(key, current -> Update.keep(), MERGING).value();
      if (value.isPresent()) {
        StoredSession stored = StoredSession.decode(value.get());
        Session session = RequestSession.loaded(storage, key, id, stored);
        if (session.isExpired()) {
          return null;
        }
        return SessionIds.match(stored.id().value(), id)
            ? session
            : RequestSession.replaced(storage, id, timeout);
      }
    }
    return null;
  }

  /** Deletes a session by its current ID or by any earlier one. */
  @Override
  public void deleteById(String id) {
    delete(id);
    Optional.ofNullable(replacedIds.get(id)).ifPresent(this::delete);
  }

  private void delete(String id) {
    List<Key> keys = keysOf(id);
    if (keys.isEmpty()) {
      return;
    }
    update(keys.get(0), current -> Update.delete(), MERGING);
    // A tombstone under the unhashed key would reveal the name.
    update(keys.get(1), current -> current.isPresent() ? Update.delete() : Update.keep(), MERGING);
  }

  private final class SessionStorage implements RequestSession.Storage {
    @Override
    public ValueCodec<Object> codec() {
      return codec;
    }

    @Override
    public String storedForm(String id) {
      return hashIds ? SessionIds.hash(id) : id;
    }

    @Override
    public Key newKey(String id) {
      return keysOf(id).get(hashIds ? 0 : 1);
    }

    @Override
    public void write(Key key, Changes changes, boolean isNew) {
      checkBucket(key);
      Optional<Duration> next =
          changes.timeout().or(() -> Optional.of(changes.base().timeout().value()));
      while (next.isPresent()) {
        next = tryWrite(key, changes, isNew, next.get());
      }
    }

    @Override
    public void link(String id, String oldId) {
      replacedIds.put(id, oldId);
    }
  }

  /**
   * An update needs its TTL before it reads the session. If another request has changed the
   * timeout, this method therefore writes nothing, and returns the new timeout.
   */
  private Optional<Duration> tryWrite(Key key, Changes changes, boolean isNew, Duration assumed) {
    AtomicReference<Optional<Duration>> other = new AtomicReference<>();
    Update.Step step =
        current -> {
          Optional<StoredSession> next =
              current
                  .map(StoredSession::decode)
                  .or(() -> isNew ? Optional.of(changes.base()) : Optional.empty())
                  .flatMap(changes::applyTo);
          other.set(next.map(one -> one.timeout().value()).filter(one -> !one.equals(assumed)));
          return next.isEmpty() || other.get().isPresent()
              ? Update.keep()
              : Update.put(next.get().encode());
        };
    if (isNew) {
      // A retry could restore a session that has been deleted since the first attempt created it.
      client.update(key, step, expiringAfter(assumed));
    } else {
      update(key, step, expiringAfter(assumed));
    }
    return other.get();
  }

  /**
   * Runs one update of a key at a time, so that only processes race each other. An update is
   * correct without this queue. The wait is limited, so that timeouts don't add up in an outage.
   */
  private void update(Key key, Update.Step step, UpdateOptions options) {
    CompletableFuture<Void> own = new CompletableFuture<>();
    CompletableFuture<Void> previous = pendingUpdates.put(key, own);
    try {
      if (previous != null) {
        previous.completeOnTimeout(null, QUEUE_SECONDS_MAX, TimeUnit.SECONDS).join();
      }
      updateWithRetries(key, step, options);
    } finally {
      pendingUpdates.remove(key, own);
      own.complete(null);
    }
  }

  /**
   * Runs an update that is safe to apply twice. It starts over if other writes have used up its
   * timeout, or have hidden whether it was applied.
   */
  private void updateWithRetries(Key key, Update.Step step, UpdateOptions options) {
    for (int attempt = 1; ; attempt++) {
      AtomicInteger reads = new AtomicInteger();
      Update.Step counted =
          current -> {
            reads.incrementAndGet();
            return step.apply(current);
          };
      try {
        client.update(key, counted, options);
        return;
      } catch (KindredException e) {
        boolean wasOvertaken =
            e instanceof ConflictException
                || e.reason() == ErrorReason.CONFLICT
                || e.reason() == ErrorReason.REQUEST_FORGOTTEN
                || (e.code() == Status.Code.DEADLINE_EXCEEDED && reads.get() > 1);
        if (!wasOvertaken || attempt == ATTEMPTS_MAX) {
          throw e;
        }
      }
    }
  }

  private static UpdateOptions expiringAfter(Duration timeout) {
    if (timeout.isNegative()) {
      return MERGING.withExpiry(Expiry.never());
    }
    Duration ttl = timeout.compareTo(TTL_MIN) < 0 ? TTL_MIN : timeout;
    return MERGING.withExpiry(Expiry.after(ttl.compareTo(TTL_MAX) > 0 ? TTL_MAX : ttl));
  }

  /** Rejects a last-write-wins bucket, in which a save can overwrite a concurrent logout. */
  private void checkBucket(Key key) {
    if (isBucketChecked) {
      return;
    }
    // The read fails if the bucket is missing, so ensureBucket only compares the conflict policy.
    client.get(key);
    try {
      client.ensureBucket(
          key.bucket().split("/", 2)[0],
          BucketSettings.DEFAULT.withConflictPolicy(BucketSettings.Policy.LAST_WRITE_WINS));
    } catch (KindredException e) {
      if (e.code() != Status.Code.FAILED_PRECONDITION || e.detail().isPresent()) {
        throw e;
      }
      isBucketChecked = true;
      return;
    }
    throw new IllegalStateException(
        bucket
            + " is a last-write-wins bucket, which can lose a logout: use a bucket that keeps"
            + " siblings or is linearizable");
  }

  /**
   * Returns the hashed key and then the unhashed one, or none for a malformed ID. A session never
   * changes its key, because moving it would race with a logout.
   */
  private List<Key> keysOf(String id) {
    return SessionIds.nameOf(id).stream()
        .flatMap(name -> Stream.of(SessionIds.hash(name), name))
        .map(name -> Key.of(bucket, prefix + name))
        .toList();
  }

  private static Optional<Value> resolve(List<Version> versions) {
    // An expired value also appears as a deletion, but it has an expiration time.
    if (versions.stream().anyMatch(one -> one.isDeletion() && one.expireTime().isEmpty())) {
      return Optional.empty();
    }
    return versions.stream()
        .sorted(Comparator.comparing(Version::writtenAt).thenComparing(Version::dot))
        .flatMap(version -> version.value().stream())
        .map(StoredSession::decode)
        .reduce(StoredSession::merge)
        .map(StoredSession::encode);
  }

  private static ValueCodec<Object> javaSerialization() {
    SerializingConverter write = new SerializingConverter();
    DeserializingConverter read = new DeserializingConverter(ClassUtils.getDefaultClassLoader());
    return ValueCodec.of(
        value -> Value.of(write.convert(value)),
        stored -> read.convert(stored.data().toByteArray()));
  }
}
