package io.kindred.spring;

import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.SecureRandom;
import java.util.Base64;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A session ID has the form {@code name.secret}. The name selects the key and never changes, so
 * changing the ID is a single write, and a concurrent logout still deletes the right key.
 */
final class SessionIds {

  private static final Pattern FORM = Pattern.compile("([\\w-]{22})\\.[\\w-]{22}");
  private static final SecureRandom RANDOM = new SecureRandom();

  private SessionIds() {}

  static String create() {
    return randomPart() + "." + randomPart();
  }

  static String withNewSecret(String id) {
    return nameOf(id).orElseThrow() + "." + randomPart();
  }

  /** Returns empty for a malformed ID, which any browser can send. */
  static Optional<String> nameOf(String id) {
    Matcher parts = FORM.matcher(id);
    return parts.matches() ? Optional.of(parts.group(1)) : Optional.empty();
  }

  /** Compares in constant time, because the holder of an earlier ID knows the name. */
  static boolean match(String stored, String presented) {
    return MessageDigest.isEqual(
        stored.getBytes(StandardCharsets.UTF_8), presented.getBytes(StandardCharsets.UTF_8));
  }

  private static String randomPart() {
    byte[] bytes = new byte[16];
    RANDOM.nextBytes(bytes);
    return Base64.getUrlEncoder().withoutPadding().encodeToString(bytes);
  }
}
