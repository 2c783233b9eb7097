/** Locates a single flipped bit from a CRC-32 that doesn't match. A CRC is linear, so the difference depends only on the bit's position. */

const polynomial = 0xedb88320;

/**
 * `difference` is the stored checksum XOR the computed one, for `length` bytes. Returns the index of the bit that would explain it,
 * counting from the lowest bit of the first byte. Other damage passes for a flipped bit with a probability of `length` / 2^29.
 */
export function flippedBitOf(difference: number, length: number): number | undefined {
  for (let bit = 8 * length - 1, effect = 1; bit >= 0; bit--) {
    effect = (effect >>> 1) ^ (effect & 1 ? polynomial : 0);
    if (effect === (difference | 0)) return bit;
  }
  return undefined;
}
