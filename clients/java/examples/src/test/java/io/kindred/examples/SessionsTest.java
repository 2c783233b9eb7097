package io.kindred.examples;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import io.kindred.client.ConflictException;
import io.kindred.client.TypedBucket;
import io.kindred.testing.KindredExtension;
import io.kindred.testing.KindredTestServer;
import java.time.Duration;
import java.util.Optional;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.ExtendWith;

@ExtendWith(KindredExtension.class)
class SessionsTest {

  @Test
  void sessionsExpireAndConflict(KindredTestServer server) {
    TypedBucket<String> sessions = server.client().bucket("default", String.class);
    sessions.put("ann", "signed in", Duration.ofHours(1));
    server.advanceClock(Duration.ofHours(2));
    assertEquals(Optional.empty(), sessions.get("ann"));

    server.createSiblings(sessions, "ben", "phone", "laptop");
    assertThrows(ConflictException.class, () -> sessions.get("ben"));
  }
}
