import { crc32 as crc32OfFew } from 'node:zlib';
import { crc32 as crc32OfMany } from '@node-rs/crc32';

/** Above this size, the npm package is faster (8x at 100 KiB). Below it, node:zlib wins because of its lower call overhead. */
const fewBytesMax = 512;

/** Returns the CRC-32 (IEEE) of the bytes. `start` is the checksum of any preceding bytes. */
export function crc32(bytes: Uint8Array, start = 0): number {
  return bytes.length > fewBytesMax ? crc32OfMany(bytes, start) : crc32OfFew(bytes, start);
}
