/** Converts byte-array keys to strings so that they can be used in a Map, which would compare arrays by identity. */

import { Buffer } from 'node:buffer';

/** `toString('latin1')` calls this method, which works on any Uint8Array. Wrapping the bytes in a Buffer first would double the cost. */
const { latin1Slice } = Buffer.prototype as { latin1Slice(this: Uint8Array): string };

let lastNamed: Uint8Array | undefined;
let lastName = '';

/** Returns a string with one character per byte. Caches the last result, because an operation converts its key repeatedly. */
export function nameOf(bytes: Uint8Array): string {
  if (bytes === lastNamed) return lastName;
  lastName = latin1Slice.call(bytes);
  lastNamed = bytes;
  return lastName;
}

/** Like `nameOf`, for an array whose bytes may have changed since the last call. */
export function uncachedNameOf(bytes: Uint8Array): string {
  return latin1Slice.call(bytes);
}

/** The inverse of `nameOf`. Returns a new array. */
export function bytesOfName(name: string): Uint8Array {
  return Buffer.from(name, 'latin1');
}
