/**
 * xxh64 in WebAssembly, for the ring and for record digests. Its bigint results are converted here, so that other code doesn't need
 * bigints.
 */

import xxhash from 'xxhash-wasm';
import type { Hash64, Token } from '../core/layout/token.ts';

// The top-level await ensures that nothing here runs before the 4 KB module is compiled.
const { h64Raw } = await xxhash();
const halves = new DataView(new ArrayBuffer(8));
const halvesBytes = new Uint8Array(halves.buffer);

/** Returns xxh64 with seed 0. */
export const hash64: Hash64 = seededHash64(0n);

export function seededHash64(seed: bigint): Hash64 {
  return (bytes) => {
    halves.setBigUint64(0, h64Raw(bytes, seed));
    return { high: halves.getUint32(0), low: halves.getUint32(4) };
  };
}

/** Returns the xxh64 hash function, with seed 0. */
export function loadHash64(): Promise<Hash64> {
  return Promise.resolve(hash64);
}

/**
 * Memoizes the last result by array identity, because an operation hashes the same key several times. The arrays must be immutable.
 */
export function rememberingLast(hash: Hash64): Hash64 {
  let last: Uint8Array | undefined;
  let token: Token = { high: 0, low: 0 };
  return (bytes) => {
    if (bytes !== last) {
      token = hash(bytes);
      last = bytes;
    }
    return token;
  };
}

/** Returns xxh64 (seed 0) as a new big-endian array. It detects accidental differences, but not forgeries. */
export function digest64(bytes: Uint8Array): Uint8Array {
  halves.setBigUint64(0, h64Raw(bytes));
  return new Uint8Array(halvesBytes);
}

/** Converts the result of `hash64` to that of `digest64`. */
export function digestOfHash({ high, low }: Token): Uint8Array {
  halves.setUint32(0, high);
  halves.setUint32(4, low);
  return new Uint8Array(halvesBytes);
}

/** Returns the digest as a string with one character per byte. */
export function digestName64(bytes: Uint8Array): string {
  halves.setBigUint64(0, h64Raw(bytes));
  return nameOfDigest(halvesBytes);
}

/** Converts the result of `digest64` to that of `digestName64`. */
export function nameOfDigest(digest: Uint8Array): string {
  const byte = (at: number): number => digest[at] as number;
  return String.fromCharCode(byte(0), byte(1), byte(2), byte(3), byte(4), byte(5), byte(6), byte(7));
}
