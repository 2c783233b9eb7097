import { crc32 as crc32OfFew } from 'node:zlib';
import { crc32 as crc32OfMany } from '@node-rs/crc32';

/** Above this size, the npm package is faster (8x at 100 KiB). Below it, node:zlib wins because of its lower call overhead. */
const fewBytesMax = 512;
/** Up to this size, a loop is faster than any native call. Most keys and all entries of the key index are this short. */
const tinyBytesMax = 40;

const table = Int32Array.from({ length: 256 }, (_, byte) => {
  let sum = byte;
  for (let bit = 0; bit < 8; bit++) sum = (sum >>> 1) ^ (sum & 1 ? 0xedb88320 : 0);
  return sum;
});

/** Returns the CRC-32 (IEEE) of the bytes. `start` is the checksum of any preceding bytes. */
export function crc32(bytes: Uint8Array, start = 0): number {
  const { length } = bytes;
  if (length > tinyBytesMax)
    return length > fewBytesMax ? crc32OfMany(bytes, start) : crc32OfFew(bytes, start);
  let sum = ~start;
  for (let at = 0; at < length; at++)
    sum = (table[(sum ^ (bytes[at] as number)) & 0xff] as number) ^ (sum >>> 8);
  return ~sum >>> 0;
}
