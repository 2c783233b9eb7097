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
 *
 * Format 6 is used only for a record with a lease or an intent, and must never change either. It adds the flags 4 (lease), 8 (intent)
 * and 16 (the staged value expires). The lease and the intent follow the requests. See intent-codec.ts.
 *
 * Storage format 16 adds the flag 32 to both formats. The value then follows a varint length and the history (core/history).
 */

import {
  ByteMeter,
  ByteReader,
  type ByteSink,
  ByteWriter,
  type Crc32,
  MalformedError,
  varintLength,
} from '../binary.ts';
import { readRequests, writeRequests } from './applied-requests.ts';
import { readIntent, readLease, readSized, writeIntent, writeLease, writeSized } from './intent-codec.ts';
import { dependsOnOtherKey, type LinearizableRecord } from './linearizable-record.ts';

const plainFormat = 5;
const dependentFormat = 6;
const flagDeletion = 1;
const flagExpiry = 2;
const flagLease = 4;
const flagIntent = 8;
const flagStagedExpiry = 16;
const flagHistory = 32;
const plainFlagsMax = 3;
const dependentFlagsMax = 31;
const crcLength = 4;
/** The combined length of the format, version number, revision, flags and request count. */
const fixedLength = 1 + 8 + 8 + 1 + 1;

/** `record` must not be the state of an absent key, which is never stored. */
export function encodeLinearizableRecord(record: LinearizableRecord, crc32: Crc32): Uint8Array {
  const { stamp, revision, writtenAt, expiresAt, forgotten, requests, value, history } = record;
  const times = varintLength(writtenAt) + (expiresAt === undefined ? 0 : varintLength(expiresAt));
  const variable = times + varintLength(forgotten) + requests.length + (value?.length ?? 0);
  const isDependent = dependsOnOtherKey(record);
  const dependencies = isDependent ? writeDependencies(new ByteMeter(), record).length : 0;
  const historyLength = history === undefined ? 0 : varintLength(history.length) + history.length;
  const writer = new ByteWriter(fixedLength + variable + dependencies + historyLength + crcLength);
  writer.u8(isDependent ? dependentFormat : plainFormat);
  writer.u8(flagsOf(record));
  writer.u64(stamp);
  writer.u64(revision);
  writer.varint(writtenAt);
  if (expiresAt !== undefined) writer.varint(expiresAt);
  writer.varint(forgotten);
  writeRequests(writer, requests);
  if (isDependent) writeDependencies(writer, record);
  if (history !== undefined) writeSized(writer, history);
  if (value !== undefined) writer.raw(value);
  writer.u32(crc32(writer.bytes.subarray(0, writer.length)));
  return writer.bytes;
}

function flagsOf({ value, expiresAt, lease, intent, history }: LinearizableRecord): number {
  return (
    (history === undefined ? 0 : flagHistory) |
    (value === undefined ? flagDeletion : 0) |
    (expiresAt === undefined ? 0 : flagExpiry) |
    (lease === undefined ? 0 : flagLease) |
    (intent === undefined ? 0 : flagIntent) |
    (intent?.staged?.expiresAt === undefined ? 0 : flagStagedExpiry)
  );
}

function writeDependencies<Sink extends ByteSink>(sink: Sink, { lease, intent }: LinearizableRecord): Sink {
  if (lease !== undefined) writeLease(sink, lease);
  if (intent !== undefined) writeIntent(sink, intent);
  return sink;
}

export function isLinearizableRecord(bytes: Uint8Array): boolean {
  return bytes[0] === plainFormat || bytes[0] === dependentFormat;
}

/** Like `dependsOnOtherKey`, but for an encoded record from any kind of bucket. */
export function isDependentRecord(bytes: Uint8Array): boolean {
  return bytes[0] === dependentFormat;
}

export function hasLinearizableHistory(bytes: Uint8Array): boolean {
  return ((bytes[1] as number) & flagHistory) !== 0;
}

/**
 * Returns true if the record can eventually be collected, because it is a tombstone or has an expiration time or a lease. A store
 * tracks the age of only these records.
 */
export function mayGo(bytes: Uint8Array): boolean {
  return ((bytes[1] as number) & (flagDeletion | flagExpiry | flagLease | flagStagedExpiry)) !== 0;
}

/**
 * Decodes a record. The returned value and requests alias `bytes`. Omit `crc32` only if the bytes have just been verified against a
 * checksum, as they are when read from a store. Throws MalformedError.
 */
export function decodeLinearizableRecord(bytes: Uint8Array, crc32?: Crc32): LinearizableRecord {
  const reader = openRecord(bytes, crc32);
  const flags = reader.u8();
  const isDependent = isDependentRecord(bytes);
  const others = flags & ~flagHistory;
  if (others > dependentFlagsMax || isDependent !== others > plainFlagsMax)
    throw new MalformedError(`invalid record flags ${flags}`);
  const stamp = reader.u53();
  const revision = reader.u53();
  const writtenAt = reader.varint();
  const expiresAt = flags & flagExpiry ? reader.varint() : undefined;
  const forgotten = reader.varint();
  const requests = readRequests(reader);
  const lease = flags & flagLease ? readLease(reader) : undefined;
  const intent = flags & flagIntent ? readIntent(reader) : undefined;
  const history = flags & flagHistory ? readSized(reader) : undefined;
  const rest = reader.view(reader.remaining);
  const isDeletion = (flags & flagDeletion) !== 0;
  if (isDeletion && rest.length > 0) throw new MalformedError('tombstone has a value');
  if (revision > stamp || stamp === 0) throw new MalformedError('invalid revision or version number');
  const value = isDeletion ? undefined : rest;
  const plain = { stamp, revision, writtenAt, expiresAt, requests, forgotten, value };
  const record = history === undefined ? plain : { ...plain, history };
  return isDependent ? { ...record, lease, intent } : record;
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
