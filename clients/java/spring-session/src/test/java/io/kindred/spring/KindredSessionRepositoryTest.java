package io.kindred.spring;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertInstanceOf;
import static org.junit.jupiter.api.Assertions.assertNotEquals;
import static org.junit.jupiter.api.Assertions.assertNotNull;
import static org.junit.jupiter.api.Assertions.assertNull;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.kindred.client.BucketSettings;
import io.kindred.client.BucketSettings.Policy;
import io.kindred.client.CausalContext;
import io.kindred.client.ErrorReason;
import io.kindred.client.GetResult;
import io.kindred.client.Key;
import io.kindred.client.KindredClient;
import io.kindred.client.KindredException;
import io.kindred.client.Update;
import io.kindred.client.Value;
import io.kindred.client.ValueCodec;
import io.kindred.testing.KindredExtension;
import io.kindred.testing.KindredTestServer;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.time.Instant;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.CompletableFuture;
import java.util.function.Consumer;
import java.util.stream.Collectors;
import org.junit.jupiter.api.BeforeAll;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.EnumSource;
import org.junit.jupiter.params.provider.ValueSource;
import org.springframework.session.Session;

@ExtendWith(KindredExtension.class)
class KindredSessionRepositoryTest {

  /** How the requests that loaded the same session reach the store. */
  enum Race {
    IN_ORDER,
    LINEARIZABLE,
    /** Each request writes to a replica that hasn't seen the others. */
    SIBLINGS
  }

  private final KindredTestServer server;
  private final KindredClient client;
  private KindredSessionRepository repository;

  KindredSessionRepositoryTest(KindredTestServer server) {
    this.server = server;
    this.client = server.client();
    this.repository = new KindredSessionRepository(client, "default");
  }

  @BeforeAll
  static void createBuckets(KindredClient client) {
    client.ensureBucket("exact", BucketSettings.DEFAULT.withConflictPolicy(Policy.LINEARIZABLE));
    client.ensureBucket("last", BucketSettings.DEFAULT.withConflictPolicy(Policy.LAST_WRITE_WINS));
  }

  @ParameterizedTest
  @EnumSource
  void concurrentRequestsKeepTheirChanges(Race race) {
    String id = logIn(race);
    race(
        race,
        id,
        saving(session -> session.setAttribute("cart", List.of("tea"))),
        saving(session -> session.removeAttribute("theme")),
        saving(session -> session.setMaxInactiveInterval(Duration.ofHours(5))),
        saving(session -> session.setAttribute("user", "anna")),
        saving(session -> session.removeAttribute("cart")));
    assertEquals(Map.of("user", "anna", "cart", List.of("tea")), attributes(id));
    assertEquals(Duration.ofHours(5), repository.findById(id).getMaxInactiveInterval());
  }

  @ParameterizedTest
  @EnumSource
  void logoutIsFinalInEitherOrder(Race race) {
    Consumer<Session> logOut = session -> repository.deleteById(session.getId());
    List<String> ids = new ArrayList<>();
    List<Consumer<Session>> others =
        List.of(
            saving(session -> {}),
            saving(session -> session.setAttribute("cart", "tea")),
            saving(session -> ids.add(session.changeSessionId())));
    for (Consumer<Session> other : others) {
      ids.add(logIn(race));
      race(race, ids.get(ids.size() - 1), logOut, other);
      ids.add(logIn(race));
      race(race, ids.get(ids.size() - 1), other, logOut);
    }
    assertEquals(8, ids.size());
    ids.forEach(id -> assertNull(repository.findById(id)));
  }

  @Test
  void theRequestThatCreatedASessionCannotRestoreIt() {
    Session session = repository.createSession();
    repository.save(session);
    repository.deleteById(session.getId());
    saving(same -> same.setAttribute("user", "ann")).accept(session);
    assertNull(repository.findById(session.getId()));
  }

  @ParameterizedTest
  @EnumSource
  void aNewIdReplacesTheOldOneAndKeepsAConcurrentChange(Race race) {
    String old = logIn(race);
    List<String> ids = new ArrayList<>();
    race(
        race,
        old,
        saving(session -> ids.add(session.changeSessionId())),
        saving(session -> session.setAttribute("cart", "tea")));
    assertEquals(Map.of(), attributes(old));
    assertEquals(Map.of("user", "ann", "theme", "light", "cart", "tea"), attributes(ids.get(0)));
  }

  @ParameterizedTest
  @EnumSource
  void twoConcurrentLoginsNeverShareAttributes(Race race) {
    List<String> ids = new ArrayList<>();
    Consumer<Session> logIn =
        saving(
            session -> {
              ids.add(session.changeSessionId());
              session.setAttribute(session.getId(), "private");
            });
    race(race, logIn(race), logIn, logIn);
    List<String> valid = ids.stream().filter(id -> !attributes(id).isEmpty()).toList();
    assertEquals(1, valid.size());
    assertEquals(
        Map.of("user", "ann", "theme", "light", valid.get(0), "private"), attributes(valid.get(0)));
  }

  @Test
  void aRequestCanChangeTheIdBeforeAndAfterEachSave() {
    Session session = repository.createSession();
    for (int round = 0; round < 3; round++) {
      String old = session.getId();
      session.changeSessionId();
      assertNotEquals(old, session.changeSessionId());
      session.setAttribute("round", round);
      repository.save(session);
      assertEquals(Map.of(), attributes(old));
      assertEquals(Map.of("round", round), attributes(session.getId()));
    }
  }

  @Test
  void aSecondSaveSendsOnlyWhatChangedSinceTheFirst() {
    String id = logIn(Race.IN_ORDER);
    Session first = repository.findById(id);
    saving(session -> session.setAttribute("user", "anna")).accept(first);
    saving(session -> session.setAttribute("user", "annie")).accept(repository.findById(id));
    saving(session -> session.setAttribute("theme", "dark")).accept(first);
    assertEquals(Map.of("user", "annie", "theme", "dark"), attributes(id));
  }

  @Test
  void eachRequestExtendsTheKeyByTheLatestTimeout() {
    String id = logIn(Race.IN_ORDER);
    server.advanceClock(Duration.ofMinutes(20));
    race(Race.IN_ORDER, id, saving(session -> {}));
    server.advanceClock(Duration.ofMinutes(20));
    race(
        Race.IN_ORDER,
        id,
        saving(session -> session.setMaxInactiveInterval(Duration.ofHours(2))),
        saving(session -> {}));
    server.advanceClock(Duration.ofHours(1));
    assertNotNull(repository.findById(id));
    server.advanceClock(Duration.ofHours(1));
    assertNull(repository.findById(id));
  }

  @Test
  void aNegativeTimeoutNeverExpiresAndZeroExpiresAtOnce() {
    repository.setDefaultMaxInactiveInterval(Duration.ofSeconds(-1));
    String id = logIn(Race.IN_ORDER);
    server.advanceClock(Duration.ofDays(2));
    race(Race.IN_ORDER, id, saving(session -> session.setMaxInactiveInterval(Duration.ZERO)));
    assertNull(repository.findById(id));
  }

  @Test
  void aTimeoutCanExceedTheLongestTtl() {
    Duration timeout = Duration.ofDays(8000 * 365);
    repository.setDefaultMaxInactiveInterval(timeout);
    assertEquals(timeout, repository.findById(logIn(Race.IN_ORDER)).getMaxInactiveInterval());
  }

  @Test
  void fortyConcurrentSavesKeepTheirChanges() {
    String id = logIn(Race.LINEARIZABLE);
    List<CompletableFuture<Void>> saves = new ArrayList<>();
    for (int place = 0; place < 40; place++) {
      Session session = repository.findById(id);
      session.setAttribute("item-" + place, place);
      saves.add(
          CompletableFuture.runAsync(
              () -> repository.save(session), task -> new Thread(task).start()));
    }
    saves.forEach(CompletableFuture::join);
    assertEquals(42, attributes(id).size());
  }

  @Test
  void anEarlierAccessTimeExpiresTheSession() {
    String id = logIn(Race.IN_ORDER);
    race(Race.IN_ORDER, id, saving(session -> session.setLastAccessedTime(Instant.EPOCH)));
    assertNull(repository.findById(id));
  }

  @Test
  void removedAttributesDoNotGrowTheSessionForever() {
    Session session = repository.createSession();
    for (int place = 0; place < 1000; place++) {
      session.setAttribute("nonce-" + place, place);
      session.removeAttribute("nonce-" + place);
    }
    repository.save(session);
    assertEquals(256, StoredSession.decode(stored(session.getId()).get()).attributes().size());
  }

  @Test
  void aMalformedOrGuessedIdFindsNothing() {
    String id = logIn(Race.IN_ORDER);
    for (String wrong : List.of("", "x".repeat(5000), SessionIds.create(), SessionIds.hash(id))) {
      assertNull(repository.findById(wrong));
    }
    assertEquals(Map.of(), attributes(SessionIds.withNewSecret(id)));
  }

  @Test
  void usesTheConfiguredPrefixAndCodec() {
    repository.setKeyPrefix("shop/");
    repository.setAttributeCodec(
        ValueCodec.of(value -> Value.of("<" + value + ">"), stored -> stored.text()));
    String id = logIn(Race.IN_ORDER);
    assertEquals(Map.of("user", "<ann>", "theme", "<light>"), attributes(id));
    Key key = Key.of("default", "shop/" + hashedNameOf(id));
    assertInstanceOf(GetResult.Found.class, client.get(key));
  }

  @Test
  void rejectsALastWriteWinsBucketAndCreatesNoMissingOne() {
    repository = new KindredSessionRepository(client, "last");
    assertThrows(IllegalStateException.class, repository::afterPropertiesSet);
    Exception rejected = assertThrows(IllegalStateException.class, () -> logIn(Race.IN_ORDER));
    assertTrue(rejected.getMessage().contains("can lose a logout"));
    repository = new KindredSessionRepository(client, "missing");
    KindredException failure = assertThrows(KindredException.class, () -> logIn(Race.IN_ORDER));
    assertEquals(ErrorReason.BUCKET_UNKNOWN, failure.reason());
  }

  @Test
  void aLogoutEndsASessionWhoseIdHasChangedTwice() {
    String old = logIn(Race.IN_ORDER);
    Session other = repository.findById(old);
    saving(Session::changeSessionId).andThen(saving(Session::changeSessionId)).accept(other);
    repository.deleteById(old);
    assertNull(repository.findById(other.getId()));
  }

  @ParameterizedTest
  @ValueSource(booleans = {false, true})
  void aLogoutThatArrivesWithAnOldIdEndsTheSession(boolean setsAttribute) {
    String old = logIn(Race.IN_ORDER);
    Session current = repository.findById(old);
    saving(Session::changeSessionId).andThen(saving(Session::changeSessionId)).accept(current);
    // Spring's filter deletes only a session that it has found.
    Session logout = repository.findById(old);
    if (setsAttribute) {
      logout.setAttribute("locale", "en");
    }
    repository.deleteById(logout.getId());
    assertNull(repository.findById(current.getId()));
    assertNull(repository.findById(old));
  }

  @Test
  void anOldIdCannotReadOrChangeTheSession() {
    String old = logIn(Race.IN_ORDER);
    Session current = repository.findById(old);
    saving(Session::changeSessionId).accept(current);

    Session reader = repository.findById(old);
    saving(session -> session.removeAttribute("user")).accept(reader);
    // With another ID, Spring would overwrite the browser's new cookie.
    assertEquals(old, reader.getId());
    Session writer = repository.findById(old);
    saving(session -> session.setAttribute("user", "eve")).accept(writer);
    Session login = repository.findById(old);
    saving(Session::changeSessionId).accept(login);

    assertEquals(Map.of(), attributes(old));
    assertEquals(Map.of(), attributes(login.getId()));
    assertEquals(Map.of("user", "eve"), attributes(writer.getId()));
    assertEquals(Map.of("user", "ann", "theme", "light"), attributes(current.getId()));
  }

  @Test
  void neitherTheKeyNorTheValueRevealsAnId() {
    Session session = repository.findById(logIn(Race.IN_ORDER));
    saving(Session::changeSessionId).accept(session);
    String name = SessionIds.nameOf(session.getId()).orElseThrow();
    assertFalse(textOf(keyOf(session.getId())).contains(name));
    assertEquals(List.of(), client.get(Key.of("default", "spring-session/" + name)).versions());
  }

  @Test
  void anUnhashedSessionStaysValidUntilItsLogout() {
    repository.setHashIds(false);
    String id = logIn(Race.IN_ORDER);
    Key key = Key.of("default", "spring-session/" + SessionIds.nameOf(id).orElseThrow());
    repository = new KindredSessionRepository(client, "default");
    Session session = repository.findById(id);
    saving(same -> same.setAttribute("theme", "dark")).accept(session);
    assertTrue(textOf(key).contains(id));
    saving(Session::changeSessionId).accept(session);
    assertFalse(textOf(key).contains(session.getId()));
    assertEquals(Map.of("user", "ann", "theme", "dark"), attributes(session.getId()));
    repository.deleteById(id);
    assertNull(repository.findById(session.getId()));
  }

  private String textOf(Key key) {
    Value value = client.get(key).versions().get(0).value().orElseThrow();
    return new String(value.data().toByteArray(), StandardCharsets.ISO_8859_1);
  }

  private String logIn(Race race) {
    if (race == Race.LINEARIZABLE) {
      repository = new KindredSessionRepository(client, "exact");
    }
    Session session = repository.createSession();
    session.setAttribute("user", "ann");
    session.setAttribute("theme", "light");
    repository.save(session);
    return session.getId();
  }

  /** Returns a request that accesses and saves the session, as Spring's filter does. */
  private Consumer<Session> saving(Consumer<Session> change) {
    return session -> {
      session.setLastAccessedTime(session.getLastAccessedTime().plusMillis(1));
      change.accept(session);
      repository.save(session);
    };
  }

  /** Loads the session for every request first, and then runs the requests. */
  @SafeVarargs
  private void race(Race race, String id, Consumer<Session>... requests) {
    List<Runnable> loaded = new ArrayList<>();
    for (Consumer<Session> request : requests) {
      Session session = repository.findById(id);
      loaded.add(() -> request.accept(session));
    }
    if (race != Race.SIBLINGS) {
      loaded.forEach(Runnable::run);
      return;
    }
    Key key = keyOf(id);
    Value before = stored(id).orElseThrow();
    List<Optional<Value>> results = new ArrayList<>();
    for (Runnable request : loaded) {
      request.run();
      results.add(stored(id));
      client.update(key, current -> Update.put(before));
    }
    CausalContext seen = client.get(key).context();
    for (Optional<Value> result : results) {
      result.ifPresentOrElse(value -> client.put(key, value, seen), () -> client.delete(key, seen));
    }
    assertEquals(requests.length, client.get(key).versions().size());
  }

  private Optional<Value> stored(String id) {
    return client.get(keyOf(id)).versions().stream().findFirst().flatMap(one -> one.value());
  }

  private static Key keyOf(String id) {
    return Key.of("default", "spring-session/" + hashedNameOf(id));
  }

  private static String hashedNameOf(String id) {
    return SessionIds.hash(SessionIds.nameOf(id).orElseThrow());
  }

  private Map<String, Object> attributes(String id) {
    Session session = repository.findById(id);
    return session.getAttributeNames().stream()
        .collect(Collectors.toMap(name -> name, session::<Object>getAttribute));
  }
}
