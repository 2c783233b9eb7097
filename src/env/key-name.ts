/** Converts byte-array keys to strings so that they can be used in a Map, which would compare arrays by identity. */

let lastNamed: Uint8Array | undefined;
let lastName = '';

/** Returns a string with one character per byte. Caches the last result, because an operation converts its key repeatedly. */
export function nameOf(bytes: Uint8Array): string {
  if (bytes === lastNamed) return lastName;
  lastName = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString('latin1');
  lastNamed = bytes;
  return lastName;
}

/** The inverse of `nameOf`. Returns a new array. */
export function bytesOfName(name: string): Uint8Array {
  return Buffer.from(name, 'latin1');
}
