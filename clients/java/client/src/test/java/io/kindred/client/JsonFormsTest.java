package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertThrows;

import com.google.gson.Gson;
import com.google.gson.JsonSyntaxException;
import java.time.Duration;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.util.Date;
import org.junit.jupiter.api.Test;

class JsonFormsTest {

  @Test
  void writesSecondsAndReadsTimesWithoutThem() {
    assertRewritten(LocalTime.class, "10:00", "10:00:00");
    assertRewritten(LocalTime.class, "10:00:00.120", "10:00:00.120");
    assertRewritten(LocalDateTime.class, "2026-01-02T10:00", "2026-01-02T10:00:00");
    assertRewritten(OffsetDateTime.class, "2026-01-02T10:00+01:00", "2026-01-02T10:00:00+01:00");
    assertRewritten(
        ZonedDateTime.class,
        "2026-01-02T10:00+01:00[Europe/Paris]",
        "2026-01-02T10:00:00+01:00[Europe/Paris]");
  }

  @Test
  void exchangesDatesWithEarlierReleases() {
    ValueCodec<Date> codec = ValueCodec.json(Date.class);
    Date whole = new Date(1_767_348_000_000L);
    assertEquals(whole, codec.decode(Value.of(new Gson().toJson(whole))));
    Date precise = new Date(whole.getTime() + 120);
    String written = codec.encode(precise).text();
    assertEquals("\"2026-01-02T10:00:00.120Z\"", written);
    assertEquals(precise, new Gson().fromJson(written, Date.class));
  }

  @Test
  void writesAtMostSeventeenDigitsOfEachDouble() {
    double number = 2.82879384806159E17;
    String written = ValueCodec.json(Double.class).encode(number).text();
    assertEquals(number, Double.parseDouble(written));
    assertEquals(written, written.replaceAll("\\.\\d{17,}", ""));
  }

  @Test
  void rejectsInvalidDurations() {
    for (String json : new String[] {"1.5", "true", "[1]", "{\"secs\":1}", "\"30\""}) {
      assertThrows(
          JsonSyntaxException.class, () -> ValueCodec.json(Duration.class).decode(Value.of(json)));
    }
  }

  private static <T> void assertRewritten(Class<T> type, String stored, String written) {
    ValueCodec<T> codec = ValueCodec.json(type);
    T value = codec.decode(Value.of('"' + stored + '"'));
    assertEquals('"' + written + '"', codec.encode(value).text());
  }
}
