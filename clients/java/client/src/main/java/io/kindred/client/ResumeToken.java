package io.kindred.client;

import com.google.protobuf.ByteString;
import java.util.Base64;

/** Converts resume tokens to and from the text format that the CLI prints. */
final class ResumeToken {

  private ResumeToken() {}

  static String text(ByteString token) {
    return Base64.getUrlEncoder().withoutPadding().encodeToString(token.toByteArray());
  }

  static ByteString bytes(String text) {
    return ByteString.copyFrom(Base64.getUrlDecoder().decode(text));
  }
}
