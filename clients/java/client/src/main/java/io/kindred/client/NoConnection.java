package io.kindred.client;

import io.grpc.Status;
import java.net.ConnectException;
import java.net.UnknownHostException;
import java.security.cert.CertificateExpiredException;
import java.security.cert.CertificateNotYetValidException;
import java.util.Optional;

/**
 * A human-readable explanation of a connection failure. gRPC reports only "io exception" and leaves
 * the reason in the cause chain. The conformance suite requires every client to describe these
 * failures in the same words.
 *
 * @param text the problem and how to fix it
 * @param misconfiguration true if the failure persists until a certificate, a clock or the client's
 *     configuration is fixed
 */
record NoConnection(String text, boolean misconfiguration) {

  private static final String CERTIFICATE = "the certificate of the node ";

  /** The maximum number of causes to inspect, in case the cause chain contains a cycle. */
  private static final int CAUSES_MAX = 20;

  /** Returns empty if the status is not a recognized connection failure. */
  static Optional<NoConnection> of(Status status) {
    // Netty prints the first five bytes of the response, and these spell "HTTP/".
    if (String.valueOf(status.getCause()).endsWith("first 5 bytes: 485454502f")) {
      return misconfiguration(
          "the port speaks HTTP/1.1 instead of gRPC, so it may be the node's HTTP port: use the"
              + " client port, which is 7400 by default");
    }
    if (status.getCode() != Status.Code.UNAVAILABLE) {
      return Optional.empty();
    }
    Throwable cause = status.getCause();
    for (int i = 0; i < CAUSES_MAX && cause != null; i++) {
      Optional<NoConnection> known = known(cause);
      if (known.isPresent()) {
        return known;
      }
      cause = cause.getCause();
    }
    return Optional.empty();
  }

  String message(String endpoint) {
    return "no connection to " + endpoint + ": " + text;
  }

  private static Optional<NoConnection> known(Throwable cause) {
    String description = Optional.ofNullable(cause.getMessage()).orElse("");
    if (cause instanceof CertificateExpiredException) {
      return misconfiguration(
          CERTIFICATE + "has expired, or its CA has expired (" + description + ")");
    }
    if (cause instanceof CertificateNotYetValidException) {
      return misconfiguration(
          CERTIFICATE
              + "is not valid yet, or its CA is not valid yet: compare the clocks ("
              + description
              + ")");
    }
    if (description.startsWith("not an SSL/TLS record")) {
      return misconfiguration(
          "the port uses plaintext instead of TLS: use kindred:// without TLS settings, or enable"
              + " TLS on the node");
    }
    if (description.startsWith("unable to find valid certification path")) {
      return misconfiguration(
          CERTIFICATE
              + "is signed by an untrusted certificate authority: pass the cluster's CA"
              + " certificate to tls");
    }
    if (description.startsWith("No subject alternative")
        || description.startsWith("No name matching")) {
      // Strip the long list of certificate names that Netty appends to the message.
      String problem = description.replaceFirst(" found for .*", "");
      return misconfiguration(
          CERTIFICATE + "is for another host: use a hostname that it lists (" + problem + ")");
    }
    if (description.startsWith("Extended key usage does not permit")) {
      return misconfiguration(CERTIFICATE + "was issued for another purpose, such as for a client");
    }
    if (cause instanceof UnknownHostException) {
      return Optional.of(new NoConnection("the hostname cannot be resolved", false));
    }
    if (cause instanceof ConnectException) {
      boolean refused = description.contains("Connection refused");
      return Optional.of(new NoConnection(refused ? "connection refused" : description, false));
    }
    return Optional.empty();
  }

  private static Optional<NoConnection> misconfiguration(String text) {
    return Optional.of(new NoConnection(text, true));
  }
}
