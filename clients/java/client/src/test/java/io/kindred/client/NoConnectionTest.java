package io.kindred.client;

import static org.junit.jupiter.api.Assertions.assertEquals;
import static org.junit.jupiter.api.Assertions.assertTrue;

import io.grpc.Metadata;
import io.grpc.Status;
import java.io.IOException;
import java.net.ConnectException;
import java.net.UnknownHostException;
import java.security.cert.CertificateExpiredException;
import java.security.cert.CertificateNotYetValidException;
import java.time.Duration;
import java.util.Optional;
import javax.net.ssl.SSLHandshakeException;
import org.junit.jupiter.api.Test;

/** Uses copies of gRPC and JDK error messages. The conformance suite triggers the real errors. */
class NoConnectionTest {

  private static Status failed(Throwable cause) {
    Throwable handshake = new SSLHandshakeException("PKIX path validation failed").initCause(cause);
    return Status.UNAVAILABLE.withDescription("io exception").withCause(handshake);
  }

  private static String text(Throwable cause) {
    return NoConnection.of(failed(cause)).orElseThrow().text();
  }

  @Test
  void reportsTheCauseOfTheIoException() {
    assertTrue(text(new CertificateExpiredException("NotAfter: x")).contains("has expired"));
    assertTrue(text(new CertificateNotYetValidException("NotBefore: x")).contains("the clocks"));
    assertTrue(text(new IOException("not an SSL/TLS record: 00")).contains("plaintext"));
    assertTrue(
        text(new IOException("unable to find valid certification path to requested target"))
            .contains("untrusted certificate authority"));
    assertTrue(text(new IOException("No name matching a found")).contains("for another host"));
    assertEquals("connection refused", text(new ConnectException("Connection refused: a:1")));
    assertEquals("the hostname cannot be resolved", text(new UnknownHostException("a")));
  }

  @Test
  void ignoresUnrecognizedCauses() {
    assertEquals(Optional.empty(), NoConnection.of(failed(new IOException("reset by peer"))));
    assertEquals(Optional.empty(), NoConnection.of(Status.UNAVAILABLE));
    assertEquals(
        Optional.empty(), NoConnection.of(Status.INTERNAL.withCause(new ConnectException("x"))));
  }

  @Test
  void reportsAMisconfigurationRatherThanDownNodes() {
    Attempts attempts = Attempts.ofRead(new RetryPolicy(2, () -> 0.0), Duration.ofMinutes(1));
    attempts.begin();
    attempts.failed(failure(new CertificateExpiredException("NotAfter: x"), "a:1"));
    attempts.begin();
    KindredException error =
        attempts.finallyFailed(failure(new ConnectException("Connection refused"), "b:1"));
    assertTrue(
        error.getMessage().startsWith("no connection to a:1: the certificate of the node has"),
        error.getMessage());
  }

  private static AttemptFailure failure(Throwable cause, String endpoint) {
    return AttemptFailure.ofCall(failed(cause), new Metadata(), false, endpoint);
  }
}
