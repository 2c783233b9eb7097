/**
 * The pointer that the LSM stores in place of a large value. Its big-endian fields are the file number (4
 * bytes), offset (6), length (4) and checksum (4). The checksum is the inverted CRC-32 of the engine key and
 * the other fields. The inversion distinguishes a pointer from a value that `sealValue` produced. This format
 * must not change.
 */

import { crc32 } from '../../env/crc32.ts';

export interface ValuePlace {
  readonly file: number;
  readonly offset: number;
  readonly length: number;
}

const sumAt = 14;
const placeBytes = 18;

export function encodePointer(key: Uint8Array, { file, offset, length }: ValuePlace): Uint8Array {
  const bytes = Buffer.alloc(placeBytes);
  bytes.writeUInt32BE(file, 0);
  bytes.writeUIntBE(offset, 4, 6);
  bytes.writeUInt32BE(length, 10);
  bytes.writeUInt32BE(sumOf(key, bytes), sumAt);
  return new Uint8Array(bytes.buffer, bytes.byteOffset, placeBytes);
}

/** Decodes a pointer, or returns `undefined` if `value` is an ordinary value. */
export function placeIn(key: Uint8Array, value: Uint8Array): ValuePlace | undefined {
  if (value.length !== placeBytes) return undefined;
  const bytes = Buffer.from(value.buffer, value.byteOffset, placeBytes);
  if (bytes.readUInt32BE(sumAt) !== sumOf(key, bytes)) return undefined;
  return { file: bytes.readUInt32BE(0), offset: bytes.readUIntBE(4, 6), length: bytes.readUInt32BE(10) };
}

export function isSamePointer(a: ValuePlace, b: ValuePlace): boolean {
  return a.file === b.file && a.offset === b.offset;
}

function sumOf(key: Uint8Array, bytes: Buffer): number {
  return ~crc32(bytes.subarray(0, sumAt), crc32(key)) >>> 0;
}
