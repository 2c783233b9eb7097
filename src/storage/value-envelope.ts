/**
 * Every stored value is a payload followed by a 4-byte big-endian CRC-32 of the engine key and the payload. This layout must not
 * change. LMDB and the value files have no checksums of their own. Including the key also detects an intact value that a
 * corrupt index returns for the wrong key.
 */

import { allocateBytes } from '../core/byte-slab.ts';

/** Computes the CRC-32 (IEEE) of `bytes`, continuing from `start`. Compatible with `crc32` from node:zlib. */
export type Crc32 = (bytes: Uint8Array, start?: number) => number;

const crcLength = 4;

/** Appends the checksum to `payload`. */
export function sealValue(crc32: Crc32, engineKey: Uint8Array, payload: Uint8Array): Uint8Array {
  const at = payload.length;
  const value = allocateBytes(at + crcLength);
  const sum = crc32(payload, crc32(engineKey));
  value.set(payload);
  value[at] = sum >>> 24;
  value[at + 1] = sum >>> 16;
  value[at + 2] = sum >>> 8;
  value[at + 3] = sum;
  return value;
}

/** Returns a view of the payload, or `undefined` if the checksum doesn't match. */
export function openValue(crc32: Crc32, engineKey: Uint8Array, value: Uint8Array): Uint8Array | undefined {
  const payloadLength = value.length - crcLength;
  if (payloadLength < 0) return undefined;
  const payload = value.subarray(0, payloadLength);
  let stored = 0;
  for (let at = payloadLength; at < value.length; at++) stored = stored * 256 + (value[at] as number);
  return crc32(payload, crc32(engineKey)) === stored ? payload : undefined;
}
