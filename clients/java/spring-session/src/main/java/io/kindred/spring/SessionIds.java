package io.kindred.spring;

import java.nio.charset.StandardCharsets;
import java.security.MessageDigest;
import java.security.NoSuchAlgorithmException;
import java.security.SecureRandom;
import java.util.Base64;
import java.util.Optional;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * A session ID has the form {@code name.secret}. The name selects the key and never changes, so
 * changing the ID is a single write, and a concurrent logout still deletes the right key. The key
 * has a hash of the name, and the value has a hash of the ID.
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

  /** Returns a hash, which is neither a valid ID nor a name. */
  static String hash(String text) {
    try {
      byte[] digest = MessageDigest.getInstance("SHA-256").digest(bytesOf(text));
      return "sha256/" + Base64.getUrlEncoder().withoutPadding().encodeToString(digest);
    } catch (NoSuchAlgorithmException e) {
      throw new AssertionError("every Java platform has SHA-256", e);
    }
  }

  /**
   * Compares a well-formed ID with a stored ID or its hash. That takes constant time, because the
   * holder of an earlier ID knows the name.
   */
  static boolean match(String stored, String presented) {
    return MessageDigest.isEqual(bytesOf(stored), bytesOf(hash(presented)))
        || MessageDigest.isEqual(bytesOf(stored), bytesOf(presented));
  }

  private static byte[] bytesOf(String text) {
    return text.getBytes(StandardCharsets.UTF_8);
  }

  private static String randomPart() {
    byte[] bytes = new byte[16];
    RANDOM.nextBytes(bytes);
    return Base64.getUrlEncoder().withoutPadding().encodeToString(bytes);
  }
}
