package io.kindred.client;

import java.time.Duration;
import java.time.Instant;
import java.util.Objects;

/** The expiration of a value. */
public sealed interface Expiry {

  /**
   * Expires the value a fixed time after the write.
   *
   * @param ttl a positive duration of at most 100 years, measured by the coordinator's clock
   */
  record After(Duration ttl) implements Expiry {
    public After {
      if (ttl.isNegative() || ttl.isZero()) {
        throw new IllegalArgumentException("ttl must be positive, got " + ttl);
      }
    }
  }

  /**
   * Expires the value at an absolute time.
   *
   * @param time a time between 1970 and 100 years from now, after which the key reads as absent
   */
  record At(Instant time) implements Expiry {
    public At {
      Objects.requireNonNull(time, "time");
    }
  }

  /**
   * Inherits the expiration of the replaced values, choosing the one furthest in the future. Valid
   * only for puts.
   */
  record Keep() implements Expiry {}

  /** Removes the expiration. Valid only for touches and updates. */
  record Never() implements Expiry {}

  /**
   * Expires the value a fixed time after the write.
   *
   * @param ttl a positive duration of at most 100 years
   * @return the expiry
   */
  static Expiry after(Duration ttl) {
    return new After(ttl);
  }

  /**
   * Expires the value at an absolute time.
   *
   * @param time a time between 1970 and 100 years from now
   * @return the expiry
   */
  static Expiry at(Instant time) {
    return new At(time);
  }

  /**
   * Keeps the expiration of the value that the put replaces. Without this option, a put that merges
   * siblings uses the bucket's default TTL. If the bucket has no default TTL, the merged value
   * never expires.
   *
   * @return the expiry
   */
  static Expiry keep() {
    return new Keep();
  }

  /**
   * Removes the expiration.
   *
   * @return the expiry
   */
  static Expiry never() {
    return new Never();
  }
}
