/** Detects the encoding from the first three bytes, assuming that the first character is ASCII. */
export function encodingOf(bytes: Uint8Array): 'utf-8' | 'utf-16le' | 'utf-16be' {
  const [first, second] = bytes;
  if (first === 0xff && second === 0xfe) return 'utf-16le';
  if (first === 0xfe && second === 0xff) return 'utf-16be';
  // A zero byte next to the first character indicates UTF-16 without a byte-order mark.
  if (first !== undefined && first !== 0 && second === 0 && bytes[2] !== 0) return 'utf-16le';
  if (first === 0 && second !== undefined && second !== 0) return 'utf-16be';
  return 'utf-8';
}
