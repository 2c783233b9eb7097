package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.InsecureChannelCredentials;
import io.grpc.Metadata;
import io.grpc.inprocess.InProcessChannelBuilder;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.logging.Logger;
import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.Timeout;
import org.junit.jupiter.api.io.TempDir;
import org.junit.jupiter.params.ParameterizedTest;
import org.junit.jupiter.params.provider.CsvSource;
import org.junit.jupiter.params.provider.ValueSource;

/** Tests connection strings, environment variables and the warning about plaintext tokens. */
@Timeout(60)
class ConnectingTest {

  @ParameterizedTest
  @CsvSource(
      delimiter = '|',
      value = {
        "a:1 | a:1 | false",
        "a:1 , b:2 | a:1 b:2 | false",
        "kindred://a, b:2/ | a:7400 b:2 | false",
        "kindreds://[::1],[::1]:2 | [::1]:7400 [::1]:2 | true"
      })
  void parsesAUrl(String text, String endpoints, boolean tls) {
    assertEquals(new ClusterUrl(List.of(endpoints.split(" ")), tls), ClusterUrl.parse(text));
  }

  @ParameterizedTest
  @ValueSource(
      strings = {
        "",
        "a",
        "a:0",
        "a:65536",
        "a:1,",
        "::1",
        "kindred://",
        "http://a:1",
        "kindred://a/secret",
        "kindred://a?token=secret",
        "kindred://ann:secret@a",
        "ann:secret@a:1"
      })
  void rejectsAnInvalidUrlWithoutRepeatingSecrets(String text) {
    IllegalArgumentException error =
        assertThrows(IllegalArgumentException.class, () -> ClusterUrl.parse(text));
    assertFalse(error.getMessage().contains("secret"), error::getMessage);
  }

  /** Builds a client that never touches the network, and returns the addresses of its channels. */
  private static List<String> addresses(KindredClientBuilder builder) {
    List<String> addresses = new ArrayList<>();
    builder.channels(
        address -> {
          addresses.add(address);
          return InProcessChannelBuilder.forName(address);
        });
    builder.build().close();
    return addresses;
  }

  private static KindredClientBuilder fromEnv(String name, String value) {
    return KindredClient.builder().fromEnv(Map.of(name, value));
  }

  @Test
  void takesEndpointsFromTheEnvironmentUnlessTheyAreGiven() {
    assertEquals(
        List.of("a:7400", "b:2"), addresses(fromEnv("KINDRED_ENDPOINT", "kindred://a,b:2")));
    assertEquals(List.of("127.0.0.1:7400"), addresses(fromEnv("KINDRED_ENDPOINT", "")));
    assertEquals(List.of("c:3"), addresses(fromEnv("KINDRED_ENDPOINT", "invalid").url("c:3")));
  }

  @ParameterizedTest
  @CsvSource({
    "KINDRED_ENDPOINT, a",
    "KINDRED_CLUSTER, production",
    "KINDRED_CA, missing.pem",
    "KINDRED_CERT, client.pem",
    "KINDRED_KEY, -----BEGIN PRIVATE KEY-----",
    "KINDRED_TOKEN, @missing",
    "KINDRED_TOKEN, two words"
  })
  void namesAnInvalidVariable(String name, String value) {
    IllegalArgumentException error =
        assertThrows(IllegalArgumentException.class, () -> addresses(fromEnv(name, value)));
    assertTrue(error.getMessage().startsWith(name), error::getMessage);
  }

  @Test
  void sendsTheTokenFromAFile(@TempDir Path directory) throws IOException {
    Path file = Files.writeString(directory.resolve("token"), "\uFEFFsecret\r\n");
    try (ScriptedNode node = new ScriptedNode("token-file");
        KindredClient client =
            fromEnv("KINDRED_TOKEN", "@" + file)
                .endpoints(node.name())
                .allowPlaintextToken(true)
                .channels(InProcessChannelBuilder::forName)
                .build()) {
      client.get(Key.of("default", "a"));
      Metadata.Key<String> header =
          Metadata.Key.of("authorization", Metadata.ASCII_STRING_MARSHALLER);
      assertEquals("Bearer secret", node.headers.get(0).get(header));
    }
  }

  @Test
  void aTlsUrlNeverFallsBackToPlaintext() {
    KindredClientBuilder builder =
        KindredClient.builder()
            .url("kindreds://a")
            .credentials(InsecureChannelCredentials.create());
    assertThrows(IllegalArgumentException.class, () -> addresses(builder));
  }

  @Test
  void warnsOnceAboutATokenThatLeavesTheMachineInPlaintext() {
    assertEquals(1, warnings(fromEnv("KINDRED_TOKEN", "t").url("a:1,127.0.0.1.b:2")));
    assertEquals(0, warnings(fromEnv("KINDRED_TOKEN", "t").url("localhost:1,127.0.0.2:1,[::1]:1")));
    assertEquals(0, warnings(fromEnv("KINDRED_TOKEN", "t").url("kindreds://a")));
    assertEquals(0, warnings(fromEnv("KINDRED_TOKEN", "t").url("a:1").allowPlaintextToken(true)));
    assertEquals(0, warnings(fromEnv("KINDRED_CA", "system").url("a:1").bearerToken(() -> "t")));
    assertEquals(0, warnings(KindredClient.builder().url("a:1")));
  }

  private static int warnings(KindredClientBuilder builder) {
    AtomicInteger count = new AtomicInteger();
    Logger logger = Logger.getLogger(KindredClient.class.getName());
    logger.setFilter(
        entry -> {
          count.incrementAndGet();
          return false;
        });
    try {
      addresses(builder);
    } finally {
      logger.setFilter(null);
    }
    return count.get();
  }
}
