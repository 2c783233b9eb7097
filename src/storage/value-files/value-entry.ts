/**
 * An entry in a value file is a header, the engine key and the value. The big-endian header holds the key length (2 bytes), the
 * value length (4) and a CRC-32 of both lengths and the key (4). The value has its own checksum (value-envelope.ts). This format
 * must not change.
 */

import { crc32 } from '../../env/crc32.ts';

export interface ValueEntry {
  readonly key: Uint8Array;
  /** The offset of the value within the entry. */
  readonly valueAt: number;
  readonly valueLength: number;
}

const headerBytes = 10;
const sumAt = 6;

export function entryBytes(key: Uint8Array, valueLength: number): number {
  return headerBytes + key.length + valueLength;
}

/** Encodes the header and the key, which precede the value. */
export function entryHead(key: Uint8Array, valueLength: number): Buffer {
  const head = Buffer.allocUnsafe(headerBytes + key.length);
  head.writeUInt16BE(key.length, 0);
  head.writeUInt32BE(valueLength, 2);
  head.set(key, headerBytes);
  head.writeUInt32BE(crc32(key, crc32(head.subarray(0, sumAt))), sumAt);
  return head;
}

/** Parses the entry at the start of `bytes`. Returns `cut` if the header or key is incomplete, and `corrupt` if it is invalid. */
export function entryAt(bytes: Buffer): ValueEntry | 'cut' | 'corrupt' {
  if (bytes.length < headerBytes) return 'cut';
  const valueAt = headerBytes + bytes.readUInt16BE(0);
  if (bytes.length < valueAt) return 'cut';
  const key = bytes.subarray(headerBytes, valueAt);
  if (crc32(key, crc32(bytes.subarray(0, sumAt))) !== bytes.readUInt32BE(sumAt)) return 'corrupt';
  return { key, valueAt, valueLength: bytes.readUInt32BE(2) };
}
