package io.kindred.client;

import io.grpc.ChannelCredentials;
import io.grpc.TlsChannelCredentials;
import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Map;
import java.util.Optional;
import java.util.concurrent.TimeUnit;
import java.util.function.Supplier;

/**
 * Reads connection settings from the environment variables that the CLI uses. Each method throws an
 * {@link IllegalArgumentException} that names the variable if its value is invalid.
 *
 * @param variables the environment, in which an empty value counts as unset
 */
record Environment(Map<String, String> variables) {

  ClusterUrl url() {
    Optional<String> endpoint = get("KINDRED_ENDPOINT");
    if (endpoint.isEmpty() && get("KINDRED_CLUSTER").isPresent()) {
      throw new IllegalArgumentException(
          "KINDRED_CLUSTER is set, but client libraries don't read clusters.yaml: set"
              + " KINDRED_ENDPOINT to the cluster's addresses");
    }
    try {
      return ClusterUrl.parse(endpoint.orElse("127.0.0.1:7400"));
    } catch (IllegalArgumentException e) {
      throw new IllegalArgumentException("KINDRED_ENDPOINT: " + e.getMessage(), e);
    }
  }

  /** Returns the TLS settings, or empty if no variable enables TLS. */
  Optional<ChannelCredentials> tls() {
    Optional<String> authority = pemPath("KINDRED_CA");
    Optional<String> certificate = pemPath("KINDRED_CERT");
    Optional<String> key = pemPath("KINDRED_KEY");
    if (certificate.isPresent() != key.isPresent()) {
      throw new IllegalArgumentException("KINDRED_CERT and KINDRED_KEY must be set together");
    }
    if (authority.isEmpty() && certificate.isEmpty()) {
      return Optional.empty();
    }
    TlsChannelCredentials.Builder tls = TlsChannelCredentials.newBuilder();
    try {
      if (authority.isPresent() && !authority.get().equals("system")) {
        tls.trustManager(path(authority.get()).toFile());
      }
    } catch (IOException e) {
      throw unreadable("KINDRED_CA", e);
    }
    try {
      if (certificate.isPresent()) {
        tls.keyManager(path(certificate.get()).toFile(), path(key.orElseThrow()).toFile());
      }
    } catch (IOException e) {
      throw unreadable("KINDRED_CERT or KINDRED_KEY", e);
    }
    return Optional.of(tls.build());
  }

  Optional<Supplier<String>> token() {
    return get("KINDRED_TOKEN").map(Environment::tokenSource);
  }

  private static Supplier<String> tokenSource(String value) {
    if (!value.startsWith("@")) {
      String token = validToken(value);
      return () -> token;
    }
    try {
      return new TokenFile(path(value.substring(1)));
    } catch (IOException e) {
      throw unreadable("KINDRED_TOKEN", e);
    }
  }

  Optional<String> get(String name) {
    return Optional.ofNullable(variables.get(name)).filter(value -> !value.isEmpty());
  }

  /** Rejects PEM text, because the error about a missing file would quote a private key. */
  private Optional<String> pemPath(String name) {
    Optional<String> value = get(name);
    if (value.orElse("").contains("-----BEGIN")) {
      throw new IllegalArgumentException(
          name + " must be the path of a PEM file, not its contents");
    }
    return value;
  }

  private static Path path(String name) {
    return name.startsWith("~/")
        ? Path.of(System.getProperty("user.home"), name.substring(2))
        : Path.of(name);
  }

  private static IllegalArgumentException unreadable(String variable, IOException cause) {
    return new IllegalArgumentException(
        variable + " names a file that cannot be read: " + cause.getMessage(), cause);
  }

  private static String validToken(String text) {
    String token = text.replaceFirst("^\\x{FEFF}", "").strip();
    if (!token.matches("[!-~]+")) {
      throw new IllegalArgumentException(
          "KINDRED_TOKEN, or the file that it names, must contain one token of printable ASCII"
              + " characters without spaces");
    }
    return token;
  }

  /** Reads the file again every second, because Kubernetes and Vault rotate token files. */
  private static final class TokenFile implements Supplier<String> {
    private final Path path;
    private String token;
    private long readNanos = System.nanoTime();

    TokenFile(Path path) throws IOException {
      this.path = path;
      this.token = validToken(Files.readString(path));
    }

    @Override
    public synchronized String get() {
      long now = System.nanoTime();
      if (now - readNanos >= TimeUnit.SECONDS.toNanos(1)) {
        readNanos = now;
        try {
          // A pipe can be read only once.
          token = Files.isRegularFile(path) ? validToken(Files.readString(path)) : token;
        } catch (IOException | IllegalArgumentException rotating) {
          // The file may be briefly missing or empty during rotation, so keep the previous token.
          // The node rejects it if it has expired.
        }
      }
      return token;
    }
  }
}
