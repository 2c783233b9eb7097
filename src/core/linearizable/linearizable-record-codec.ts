/**
 * The canonical bytes of a linearizable key's record, on disk and between nodes. Formats 1 to 4 are those of `causality/record-codec.ts`.
 *
 * Format 5, all of it fixed for ever:
 *
 *     u8 format = 5
 *     u8 flags                               1 deletion, 2 expiry
 *     u64 stamp                              in a fixed place, because owners look at nothing else
 *     u64 revision
 *     varint written-at, [varint expires-at]
 *     varint forgotten                       the stamp of the newest forgotten request
 *     u8 requests, then 20 bytes for each    see applied-requests.ts
 *     [the value]                            up to the checksum; absent for a deletion
 *     u32 CRC-32 of everything before it
 */

import { ByteReader, ByteWriter, type Crc32, MalformedError, varintLength } from '../binary.ts';
import { readRequests, writeRequests } from './applied-requests.ts';
import type { LinearizableRecord } from './linearizable-record.ts';

const format = 5;
const flagDeletion = 1;
const flagExpiry = 2;
const crcLength = 4;
/** Format, stamp, revision, flags, number of requests. */
const fixedLength = 1 + 8 + 8 + 1 + 1;

/** `record`: never that of an absent key, because those are not stored. */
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

/** Whether these are the bytes of a linearizable key's record, and not those of any other key's. */
export function isLinearizableRecord(bytes: Uint8Array): boolean {
  return bytes[0] === format;
}

/** Whether the record may be removed one day: it is a deletion, or a value that expires. */
export function mayGo(bytes: Uint8Array): boolean {
  return ((bytes[1] as number) & (flagDeletion | flagExpiry)) !== 0;
}

/**
 * The value and the requests are views of `bytes`. Leave out `crc32` only for bytes that have just passed a checksum, such as
 * those that a store returns. Throws MalformedError.
 */
export function decodeLinearizableRecord(bytes: Uint8Array, crc32?: Crc32): LinearizableRecord {
  const reader = openRecord(bytes, crc32);
  const flags = reader.u8();
  if (flags > (flagDeletion | flagExpiry)) throw new MalformedError(`record flags ${flags}`);
  const stamp = reader.u53();
  const revision = reader.u53();
  const writtenAt = reader.varint();
  const expiresAt = flags & flagExpiry ? reader.varint() : undefined;
  const forgotten = reader.varint();
  const requests = readRequests(reader);
  const rest = reader.view(reader.remaining);
  const isDeletion = (flags & flagDeletion) !== 0;
  if (isDeletion && rest.length > 0) throw new MalformedError('a deletion with a value');
  if (revision > stamp || stamp === 0) throw new MalformedError('a revision that was never given');
  return { stamp, revision, writtenAt, expiresAt, requests, forgotten, value: isDeletion ? undefined : rest };
}

/** Reads only the stamp, for callers that store the record without looking further. Throws MalformedError. */
export function stampOfRecord(bytes: Uint8Array, crc32?: Crc32): number {
  const reader = openRecord(bytes, crc32);
  reader.u8();
  return reader.u53();
}

/** Behind the format. */
function openRecord(bytes: Uint8Array, crc32: Crc32 | undefined): ByteReader {
  const bodyLength = bytes.length - crcLength;
  if (bodyLength < fixedLength) throw new MalformedError('truncated');
  if (!isLinearizableRecord(bytes))
    throw new MalformedError(`record format ${bytes[0]} of a linearizable key`);
  if (
    crc32 !== undefined &&
    crc32(bytes.subarray(0, bodyLength)) >>> 0 !== new ByteReader(bytes, bodyLength).u32()
  )
    throw new MalformedError('checksum does not match');
  return new ByteReader(bytes, 1, bodyLength);
}
