/** Converts keys to strings for Maps, which compare arrays by identity. */

let lastNamed: Uint8Array | undefined;
let lastName = '';

/** Returns a string with one character per byte. It caches the last result, because each operation needs it several times. */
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
