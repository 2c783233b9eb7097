/**
 * The canonical encoding of a linearizable record, on disk and on the wire. Formats 1 to 4 belong to `causality/record-codec.ts`.
 *
 * Format 5, which must never change:
 *
 *     u8 format = 5
 *     u8 flags                               1 tombstone, 2 expiry
 *     u64 version number                     at a fixed offset, because acceptors read nothing else
 *     u64 revision
 *     varint written-at, [varint expires-at]
 *     varint forgotten                       the version number of the newest evicted request
 *     u8 requests, then 20 bytes for each    see applied-requests.ts
 *     [the value]                            up to the checksum; absent for a tombstone
 *     u32 CRC-32 of everything before it
 */

import { ByteReader, ByteWriter, type Crc32, MalformedError, varintLength } from '../binary.ts';
import { readRequests, writeRequests } from './applied-requests.ts';
import type { LinearizableRecord } from './linearizable-record.ts';

const format = 5;
const flagDeletion = 1;
const flagExpiry = 2;
const crcLength = 4;
/** The combined length of the format, version number, revision, flags and request count. */
const fixedLength = 1 + 8 + 8 + 1 + 1;

/** `record` must not be the state of an absent key, which is never stored. */
export function encodeLinearizableRecord(record: LinearizableRecord, crc32: Crc32): Uint8Array {
  const { stamp, revision, writtenAt, expiresAt, forgotten, requests, value } = record;
  const times = varintLength(writtenAt) + (expiresAt === undefined ? 0 : varintLength(expiresAt));
  const variable = times + varintLength(forgotten) + requests.length + (value?.length ?? 0);
  const writer = new ByteWriter(fixedLength + variable + crcLength);
  writer.u8(format);
  writer.u8((value === undefined ? flagDeletion : 0) | (expiresAt === undefined ? 0 : flagExpiry));
  writer.u64(stamp);
  writer.u64(revision);
  writer.varint(writtenAt);
  if (expiresAt !== undefined) writer.varint(expiresAt);
  writer.varint(forgotten);
  writeRequests(writer, requests);
  if (value !== undefined) writer.raw(value);
  writer.u32(crc32(writer.bytes.subarray(0, writer.length)));
  return writer.bytes;
}

export function isLinearizableRecord(bytes: Uint8Array): boolean {
  return bytes[0] === format;
}

/** Returns true if the record can eventually be collected, because it is a tombstone or has an expiration time. */
export function mayGo(bytes: Uint8Array): boolean {
  return ((bytes[1] as number) & (flagDeletion | flagExpiry)) !== 0;
}

/**
 * Decodes a record. The returned value and requests alias `bytes`. Omit `crc32` only if the bytes have just been verified against a
 * checksum, as they are when read from a store. Throws MalformedError.
 */
export function decodeLinearizableRecord(bytes: Uint8Array, crc32?: Crc32): LinearizableRecord {
  const reader = openRecord(bytes, crc32);
  const flags = reader.u8();
  if (flags > (flagDeletion | flagExpiry)) throw new MalformedError(`invalid record flags ${flags}`);
  const stamp = reader.u53();
  const revision = reader.u53();
  const writtenAt = reader.varint();
  const expiresAt = flags & flagExpiry ? reader.varint() : undefined;
  const forgotten = reader.varint();
  const requests = readRequests(reader);
  const rest = reader.view(reader.remaining);
  const isDeletion = (flags & flagDeletion) !== 0;
  if (isDeletion && rest.length > 0) throw new MalformedError('tombstone has a value');
  if (revision > stamp || stamp === 0) throw new MalformedError('invalid revision or version number');
  return { stamp, revision, writtenAt, expiresAt, requests, forgotten, value: isDeletion ? undefined : rest };
}

/** Reads only the version number, for callers that store the record without decoding it. Throws MalformedError. */
export function stampOfRecord(bytes: Uint8Array, crc32?: Crc32): number {
  const reader = openRecord(bytes, crc32);
  reader.u8();
  return reader.u53();
}

/** Validates the record and returns a reader positioned after the format byte. */
function openRecord(bytes: Uint8Array, crc32: Crc32 | undefined): ByteReader {
  const bodyLength = bytes.length - crcLength;
  if (bodyLength < fixedLength) throw new MalformedError('truncated');
  if (!isLinearizableRecord(bytes))
    throw new MalformedError(`unknown linearizable record format ${bytes[0]}`);
  if (
    crc32 !== undefined &&
    crc32(bytes.subarray(0, bodyLength)) >>> 0 !== new ByteReader(bytes, bodyLength).u32()
  )
    throw new MalformedError('checksum does not match');
  return new ByteReader(bytes, 1, bodyLength);
}
