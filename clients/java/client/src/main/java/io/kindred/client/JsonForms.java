package io.kindred.client;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonElement;
import com.google.gson.JsonObject;
import com.google.gson.TypeAdapter;
import com.google.gson.TypeAdapterFactory;
import com.google.gson.reflect.TypeToken;
import com.google.gson.stream.JsonReader;
import com.google.gson.stream.JsonToken;
import com.google.gson.stream.JsonWriter;
import java.io.IOException;
import java.math.BigDecimal;
import java.math.MathContext;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.time.format.DateTimeParseException;
import java.util.Base64;
import java.util.Date;
import java.util.function.Function;
import java.util.regex.Pattern;

/**
 * The JSON forms of times, durations, bytes and doubles, as "JSON values" in
 * docs/reference/clients.md specifies. Each adapter also reads the other stored forms.
 */
final class JsonForms {

  private static final Gson PLAIN = new Gson();
  private static final Pattern WITHOUT_SECONDS = Pattern.compile("^[^:]*:\\d\\d(?!:)");

  /** This many digits identify every double. The other clients don't update a longer decimal. */
  private static final MathContext DOUBLE_DIGITS_MAX = new MathContext(17);

  private JsonForms() {}

  static GsonBuilder register(GsonBuilder builder) {
    TypeAdapter<byte[]> bytes = PLAIN.getAdapter(byte[].class);
    return builder
        .registerTypeAdapter(Instant.class, asText(Instant::parse))
        .registerTypeAdapter(LocalDate.class, asText(LocalDate::parse))
        .registerTypeAdapter(LocalTime.class, asText(LocalTime::parse))
        .registerTypeAdapter(LocalDateTime.class, asText(LocalDateTime::parse))
        .registerTypeAdapter(OffsetDateTime.class, asText(OffsetDateTime::parse))
        .registerTypeAdapter(ZonedDateTime.class, asText(ZonedDateTime::parse))
        .registerTypeAdapter(Date.class, adapter(JsonForms::writeDate, JsonForms::readDate))
        .registerTypeAdapter(Duration.class, adapter(JsonForms::writeText, JsonForms::readDuration))
        .registerTypeAdapter(byte[].class, adapter(bytes::write, JsonForms::readBytes))
        .registerTypeAdapterFactory(new Doubles());
  }

  private static <V> TypeAdapter<V> asText(Function<String, V> parse) {
    return adapter(JsonForms::writeText, in -> parse.apply(in.nextString()));
  }

  /** On the full minute, {@code toString} omits the seconds, which RFC 3339 requires. */
  private static void writeText(JsonWriter out, Object value) throws IOException {
    out.value(WITHOUT_SECONDS.matcher(value.toString()).replaceFirst("$0:00"));
  }

  private static void writeDate(JsonWriter out, Date date) throws IOException {
    writeText(out, Instant.ofEpochMilli(date.getTime()));
  }

  private static Date readDate(JsonReader in) throws IOException {
    JsonElement text = PLAIN.getAdapter(JsonElement.class).read(in);
    try {
      return Date.from(OffsetDateTime.parse(text.getAsString()).toInstant());
    } catch (DateTimeParseException e) {
      // A stored date may have Gson's own form, which is a local time in words.
      return PLAIN.fromJson(text, Date.class);
    }
  }

  /** Go writes a number of nanoseconds, and Rust writes an object. */
  private static Duration readDuration(JsonReader in) throws IOException {
    if (in.peek() == JsonToken.STRING) {
      return Duration.parse(in.nextString());
    }
    JsonElement json = PLAIN.getAdapter(JsonElement.class).read(in);
    if (json instanceof JsonObject parts && parts.has("secs") && parts.has("nanos")) {
      return Duration.ofSeconds(exactLong(parts.get("secs")), exactLong(parts.get("nanos")));
    }
    if (!json.isJsonPrimitive()) {
      throw new IOException("expected a duration, such as \"PT30S\"");
    }
    return Duration.ofNanos(exactLong(json));
  }

  private static long exactLong(JsonElement number) {
    return number.getAsBigDecimal().longValueExact();
  }

  /** Go writes base64. */
  private static byte[] readBytes(JsonReader in) throws IOException {
    return in.peek() == JsonToken.STRING
        ? Base64.getDecoder().decode(in.nextString())
        : PLAIN.getAdapter(byte[].class).read(in);
  }

  private static <V> TypeAdapter<V> adapter(Writer<V> writer, Reader<V> reader) {
    return new TypeAdapter<V>() {
      @Override
      public void write(JsonWriter out, V value) throws IOException {
        writer.write(out, value);
      }

      @Override
      public V read(JsonReader in) throws IOException {
        return reader.read(in);
      }
    }.nullSafe();
  }

  /** Before Java 19, {@code Double.toString} prints 18 digits for some numbers above 10^17. */
  private static final class Doubles implements TypeAdapterFactory {
    @Override
    public <V> TypeAdapter<V> create(Gson gson, TypeToken<V> type) {
      if (type.getRawType() != double.class && type.getRawType() != Double.class) {
        return null;
      }
      TypeAdapter<V> standard = gson.getDelegateAdapter(this, type);
      return adapter(
          (out, value) -> {
            if (value instanceof Double number && printsTooManyDigits(number)) {
              out.value(new BigDecimal(number).round(DOUBLE_DIGITS_MAX));
            } else {
              standard.write(out, value);
            }
          },
          standard::read);
    }

    private static boolean printsTooManyDigits(double number) {
      return Double.isFinite(number)
          && Math.abs(number) >= 1e17
          && BigDecimal.valueOf(number).precision() > DOUBLE_DIGITS_MAX.getPrecision();
    }
  }

  private interface Writer<V> {
    void write(JsonWriter out, V value) throws IOException;
  }

  private interface Reader<V> {
    V read(JsonReader in) throws IOException;
  }
}
