package io.kindred.testing;

import com.google.gson.JsonObject;
import com.google.gson.JsonParseException;
import com.google.gson.JsonParser;
import io.kindred.client.CausalContext;
import io.kindred.client.GetResult;
import io.kindred.client.Key;
import io.kindred.client.KindredClient;
import io.kindred.client.TypedBucket;
import io.kindred.client.Value;
import java.io.BufferedReader;
import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.charset.StandardCharsets;
import java.time.Duration;
import java.util.ArrayList;
import java.util.List;
import java.util.Optional;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import java.util.function.Consumer;

/**
 * One in-memory Kindred node on a free loopback port. It runs {@code kindred test-server}, using
 * the executable that {@code KINDRED_BIN} names, or else {@code kindred} from the PATH. The node
 * exits when you close this object or the JVM ends.
 *
 * <p>With JUnit 5, use {@link KindredExtension}. This class is thread-safe.
 */
public final class KindredTestServer implements AutoCloseable {

  /** These limits only catch a hung server, so they allow for a very busy machine. */
  private static final Duration TIMEOUT = Duration.ofSeconds(60);

  private static final Duration EXIT_TIMEOUT = Duration.ofSeconds(10);
  private static final int STDERR_CHARACTERS_MAX = 16_384;

  private final Process process;

  /** The lines from stdout, followed by an empty element when it ends. */
  private final BlockingQueue<Optional<String>> replies = new LinkedBlockingQueue<>();

  private final StringBuffer stderr = new StringBuffer();
  private final Thread stderrReader;
  private final String endpoint;
  private final KindredClient client;

  private KindredTestServer(Process process) {
    this.process = process;
    stderrReader =
        read(process.errorReader(StandardCharsets.UTF_8), line -> line.ifPresent(this::log));
    read(process.inputReader(StandardCharsets.UTF_8), replies::add);
    endpoint = reply("endpoint").get("endpoint").getAsString();
    client = KindredClient.builder().endpoints(endpoint).timeout(TIMEOUT).build();
  }

  /**
   * Starts a node and waits until it serves requests.
   *
   * @return the server, which the caller must close
   * @throws IllegalStateException if the executable is missing or the node fails to start
   */
  public static KindredTestServer start() {
    String configured = System.getenv("KINDRED_BIN");
    return start(configured == null || configured.isEmpty() ? "kindred" : configured);
  }

  static KindredTestServer start(String executable) {
    try {
      return new KindredTestServer(new ProcessBuilder(executable, "test-server").start());
    } catch (IOException e) {
      throw new IllegalStateException(
          "cannot run "
              + executable
              + ": run `npm ci` in a checkout of Kindred, and set KINDRED_BIN to its bin/kindred.js"
              + " (Node.js 22.18 or later must be on the PATH)",
          e);
    }
  }

  /**
   * Returns the node's address, for the code under test.
   *
   * @return {@code 127.0.0.1:port}
   */
  public String endpoint() {
    return endpoint;
  }

  /**
   * Returns a client that is connected to the node.
   *
   * @return the client, which is closed along with the server
   */
  public KindredClient client() {
    return client;
  }

  /**
   * Moves the node's clock forward, so that keys expire without a wait.
   *
   * @param time how far to move the clock, which is rounded down to milliseconds
   * @throws IllegalArgumentException if the server rejects the duration
   */
  public synchronized void advanceClock(Duration time) {
    try {
      String command = "{\"advanceMs\":" + time.toMillis() + "}\n";
      process.getOutputStream().write(command.getBytes(StandardCharsets.UTF_8));
      process.getOutputStream().flush();
    } catch (IOException e) {
      throw failure("has stopped", e);
    }
    JsonObject reply = reply("ok", "error");
    if (reply.has("error")) {
      throw new IllegalArgumentException(reply.get("error").getAsString());
    }
  }

  /**
   * Replaces a key's contents with concurrent versions.
   *
   * @param bucket a bucket with the siblings policy
   * @param key the key
   * @param values at least two values, oldest first
   */
  public void createSiblings(String bucket, String key, Value... values) {
    if (values.length < 2) {
      throw new IllegalArgumentException("pass at least two values, got " + values.length);
    }
    Key target = Key.of(bucket, key);
    CausalContext seen = client.get(target).context();
    for (Value value : values) {
      client.put(target, value, seen);
    }
    if (!(client.get(target) instanceof GetResult.Conflict)) {
      throw new IllegalArgumentException(
          "bucket " + bucket + " doesn't keep siblings: use a bucket with the siblings policy");
    }
  }

  /**
   * Replaces a key's contents with concurrent versions, using a typed bucket's codec.
   *
   * @param <T> the value type
   * @param bucket a bucket with the siblings policy
   * @param key the key
   * @param values at least two values, oldest first
   */
  @SafeVarargs
  public final <T> void createSiblings(TypedBucket<T> bucket, String key, T... values) {
    List<Value> encoded = new ArrayList<>();
    for (T value : values) {
      encoded.add(bucket.codec().encode(value));
    }
    createSiblings(bucket.name(), key, encoded.toArray(Value[]::new));
  }

  /** Closes the client, stops the node and discards its data. */
  @Override
  public void close() {
    client.close();
    try {
      // The server exits when its stdin closes.
      process.getOutputStream().close();
      process.waitFor(EXIT_TIMEOUT.toSeconds(), TimeUnit.SECONDS);
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
    } finally {
      process.destroyForcibly();
    }
  }

  /** Waits for the next reply, which must have one of the given fields. */
  private JsonObject reply(String... fields) {
    try {
      Optional<String> line = replies.poll(TIMEOUT.toSeconds(), TimeUnit.SECONDS);
      if (line == null) {
        throw failure("did not respond within " + TIMEOUT.toSeconds() + " seconds", null);
      }
      if (line.isEmpty()) {
        stderrReader.join(EXIT_TIMEOUT.toMillis());
        throw failure("exited", null);
      }
      if (JsonParser.parseString(line.get()) instanceof JsonObject reply
          && List.of(fields).stream().anyMatch(reply::has)) {
        return reply;
      }
      throw failure("printed an unexpected line: " + line.get(), null);
    } catch (JsonParseException e) {
      throw failure("printed a line that is not JSON", e);
    } catch (InterruptedException e) {
      Thread.currentThread().interrupt();
      throw failure("was stopped because the waiting thread was interrupted", e);
    }
  }

  /** Stops the server, because a late reply would be mistaken for the next command's reply. */
  private IllegalStateException failure(String problem, Throwable cause) {
    String output = stderr.isEmpty() ? "" : "\n" + stderr;
    process.destroyForcibly();
    return new IllegalStateException("the Kindred test server " + problem + output, cause);
  }

  private void log(String line) {
    stderr.append(line).append('\n');
    stderr.delete(0, Math.max(0, stderr.length() - STDERR_CHARACTERS_MAX));
  }

  private Thread read(BufferedReader lines, Consumer<Optional<String>> onLine) {
    Runnable task =
        () -> {
          try (lines) {
            for (String line = lines.readLine(); line != null; line = lines.readLine()) {
              onLine.accept(Optional.of(line));
            }
          } catch (IOException e) {
            log(e.toString());
          } finally {
            onLine.accept(Optional.empty());
          }
        };
    Thread reader = new Thread(task, "kindred-test-server");
    reader.setDaemon(true);
    reader.start();
    return reader;
  }
}
