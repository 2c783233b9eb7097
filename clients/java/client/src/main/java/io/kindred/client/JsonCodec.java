package io.kindred.client;

import com.google.gson.Gson;
import com.google.gson.GsonBuilder;
import com.google.gson.JsonIOException;
import com.google.gson.Strictness;
import com.google.gson.ToNumberPolicy;
import com.google.gson.TypeAdapter;
import com.google.gson.reflect.TypeToken;
import com.google.gson.stream.JsonReader;
import com.google.gson.stream.JsonWriter;
import java.io.IOException;
import java.time.Duration;
import java.time.Instant;
import java.time.LocalDate;
import java.time.LocalDateTime;
import java.time.LocalTime;
import java.time.OffsetDateTime;
import java.time.ZonedDateTime;
import java.util.function.Function;

/**
 * The default codec. It uses Gson because gRPC already depends on it.
 *
 * @param <T> the value type
 */
record JsonCodec<T>(TypeToken<T> type, Gson gson) implements ValueCodec<T> {

  static final Gson GSON =
      new GsonBuilder()
          .setStrictness(Strictness.STRICT)
          .disableHtmlEscaping()
          // Without this option, Gson drops the map entries whose value is null.
          .serializeNulls()
          .setObjectToNumberStrategy(ToNumberPolicy.LONG_OR_DOUBLE)
          .registerTypeAdapter(Instant.class, asText(Instant::parse))
          .registerTypeAdapter(Duration.class, asText(Duration::parse))
          .registerTypeAdapter(LocalDate.class, asText(LocalDate::parse))
          .registerTypeAdapter(LocalTime.class, asText(LocalTime::parse))
          .registerTypeAdapter(LocalDateTime.class, asText(LocalDateTime::parse))
          .registerTypeAdapter(OffsetDateTime.class, asText(OffsetDateTime::parse))
          .registerTypeAdapter(ZonedDateTime.class, asText(ZonedDateTime::parse))
          .create();

  JsonCodec {
    try {
      gson.getAdapter(type);
    } catch (JsonIOException e) {
      throw new IllegalArgumentException(
          "Gson can't convert " + type + ", so pass a codec that can: " + e.getMessage(), e);
    }
  }

  @Override
  public Value encode(T value) {
    String json = gson.toJson(value, type.getType());
    if (json.equals("null")) {
      // Gson writes null for an anonymous or local class.
      throw new IllegalArgumentException(
          "Gson can't convert " + value.getClass().getName() + ": use a record or a named class");
    }
    return Value.of(json).withContentType("application/json");
  }

  @Override
  public T decode(Value stored) {
    if (!stored.data().toByteString().isValidUtf8()) {
      throw new IllegalArgumentException("the data is not valid UTF-8");
    }
    return gson.fromJson(stored.text(), type);
  }

  private static <V> TypeAdapter<V> asText(Function<String, V> parse) {
    return new TypeAdapter<V>() {
      @Override
      public void write(JsonWriter out, V value) throws IOException {
        out.value(value.toString());
      }

      @Override
      public V read(JsonReader in) throws IOException {
        return parse.apply(in.nextString());
      }
    }.nullSafe();
  }
}
