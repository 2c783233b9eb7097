package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.kindred.v1.RevertRangeRequest;
import java.time.Instant;
import org.junit.jupiter.api.Test;

/** Tests the requests that the options of a revert produce. */
class RevertOptionsTest {

  private static final RevertOptions TO = RevertOptions.to(Point.time(Instant.ofEpochSecond(1)));

  @Test
  void narrowsTheRevertOfManyKeys() {
    RevertRangeRequest.Builder request =
        TO.withDeletionsOnly().withAuthor("ann").locally().asDryRun().forRange();
    assertTrue(request.getDeletionsOnly() && request.getLocal() && request.getDryRun());
    assertEquals("ann", request.getAuthor());
    assertFalse(TO.forRange().hasAuthor());
  }

  @Test
  void theRevertOfOneKeyRejectsWhatItWouldIgnore() {
    assertThrows(IllegalArgumentException.class, TO.withDeletionsOnly()::forKey);
    assertThrows(IllegalArgumentException.class, TO.withAuthor("")::forKey);
  }
}
