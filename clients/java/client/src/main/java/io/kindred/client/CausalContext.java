package io.kindred.client;

import com.google.protobuf.ByteString;
import java.io.Serializable;
import java.util.Base64;

/**
 * An opaque token of at most 4 KiB that records which versions of a key a client has seen.
 *
 * <p>Every response includes a context, even if the key is absent. A write with a context replaces
 * exactly the versions that the context covers. A read with a {@linkplain
 * ReadOptions.Builder#minContext minimum context} never returns a state older than that context.
 * You can store a context or send it to another process, but a context is valid only for the key
 * that it came from.
 */
public final class CausalContext implements Causality, Serializable {

  private static final long serialVersionUID = 1L;

  private final ByteString token;

  private CausalContext(ByteString token) {
    this.token = token;
  }

  /**
   * Restores a context from its bytes.
   *
   * @param token the result of {@link #toByteArray()}
   * @return the context, which the server rejects if it is corrupt
   */
  public static CausalContext copyOf(byte[] token) {
    return new CausalContext(ByteString.copyFrom(token));
  }

  /**
   * Restores a context from its string form.
   *
   * @param base64 the result of {@link #toText()} or {@link #toString()}, or a context from the CLI
   *     or another client
   * @return the context, which the server rejects if it is corrupt
   * @throws IllegalArgumentException if the text is empty or not base64
   */
  public static CausalContext parse(String base64) {
    if (base64.isEmpty()) {
      // The server treats an empty context as no context, so the write would overwrite the key.
      throw new IllegalArgumentException("a context must not be empty: pass the result of toText");
    }
    return new CausalContext(
        ByteString.copyFrom(
            Base64.getDecoder().decode(base64.replace('-', '+').replace('_', '/'))));
  }

  static CausalContext of(ByteString token) {
    return new CausalContext(token);
  }

  ByteString toByteString() {
    return token;
  }

  /**
   * Returns the opaque bytes for storage or transmission.
   *
   * @return a new array
   */
  public byte[] toByteArray() {
    return token.toByteArray();
  }

  /**
   * Returns the text form that the CLI and the other clients use. It is safe in URLs and headers.
   *
   * @return the context in base64url without padding, for {@link #parse}
   */
  public String toText() {
    return Base64.getUrlEncoder().withoutPadding().encodeToString(token.toByteArray());
  }

  @Override
  public boolean equals(Object other) {
    return other instanceof CausalContext that && token.equals(that.token);
  }

  @Override
  public int hashCode() {
    return token.hashCode();
  }

  /** Returns the context in standard base64. For URLs and other clients, use {@link #toText()}. */
  @Override
  public String toString() {
    return Base64.getEncoder().encodeToString(token.toByteArray());
  }
}
