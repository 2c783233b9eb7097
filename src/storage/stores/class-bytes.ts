/**
 * Encodes an owner class in an engine key. A class below 256 is one byte. A higher class, which exists only in clusters with regions,
 * is a zero byte followed by four big-endian bytes. No class is 0, so the two forms can't be confused. The format must not change.
 */

import { firstRegionClass, type OwnerClass } from '../../core/layout/owner-class.ts';

export function classBytes(ownerClass: OwnerClass): readonly number[] {
  if (ownerClass < firstRegionClass) return [ownerClass];
  return [0, ...[24, 16, 8, 0].map((shift) => (ownerClass >>> shift) & 0xff)];
}

/** Reads the class at the start of `bytes`, and returns it with the bytes that follow it. */
export function readClass(bytes: Uint8Array): { readonly ownerClass: OwnerClass; readonly rest: Uint8Array } {
  const length = bytes[0] === 0 ? 5 : 1;
  const ownerClass = bytes.subarray(0, length).reduce((sum, byte) => 256 * sum + byte, 0) as OwnerClass;
  return { ownerClass, rest: bytes.subarray(length) };
}
