package io.kindred.client;

import java.util.List;

/**
 * The location of a key, which the client computes from the placement table.
 *
 * @param token the key's position on the ring, as an unsigned number
 * @param partition the key's partition, taken from the top bits of the token
 * @param homes the node IDs of the key's replicas, in preference order
 */
public record KeyLocation(long token, int partition, List<String> homes) {

  public KeyLocation {
    homes = List.copyOf(homes);
  }

  /**
   * Returns the token in the hexadecimal format that other Kindred tools use.
   *
   * @return 16 lowercase hexadecimal digits
   */
  public String tokenHex() {
    return String.format("%016x", token);
  }
}
