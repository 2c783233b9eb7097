/**
 * The canonical encoding of a record, on disk and between replicas. Equal records have equal bytes, so replicas can compare digests
 * and repair terminates (riak_kv#1189 hashed an unordered map and repaired forever).
 *
 * Format 1 is frozen. A new layout needs a new first byte.
 *
 *     u8 format = 1
 *     varint actors, then each: u64 replica, varint epoch, varint counter       the record's clock, ascending
 *     varint versions, then each, ascending by dot:
 *       varint actor index, varint counter                                      the dot
 *       u8 flags                                                                1 tombstone, 2 request ID, 4 expiry, and those below
 *       varint entries, then each: varint actor index, varint counter           the version's clock
 *       varint written-at, [16 bytes request ID], [varint expires-at]
 *       [varint length, value]                                                  absent for a tombstone
 *     u32 CRC-32 of everything before it
 *
 * Format 2 is used if and only if the record's clock has compacted entries. That clock then uses the
 * compacted form (clock-codec.ts). If the actor index of a version's dot refers to a compacted entry, the
 * dot's epoch follows the index.
 *
 * Formats 3 and 4 are formats 1 and 2 with a CRDT state (core/crdt/typed-state.ts) after the versions.
 *
 * Storage format 14 adds three flags to all of them. Their fields follow the expiry, in this order:
 *
 *     8   u32 checksum of the expiry option
 *     16  a touch: its dot, encoded like that of the version, and varint written-at
 *     32  16 bytes request ID of the touch
 *
 * Storage format 16 adds two more:
 *
 *     64  varint start of a kept lifetime
 *     128 the key's last touch: its dot, varint written-at, varint start of its lifetime, varint expires-at plus 1, or 0
 *
 * It also adds 8 to the format of a record with a history. The history (core/history/history-codec.ts) comes last, up to the checksum.
 */

import {
  ByteReader,
  ByteWriter,
  type Crc32,
  MalformedError,
  ScratchWriter,
  varintLength,
} from '../binary.ts';
import { allocateBytes } from '../byte-slab.ts';
import { equalBytes } from '../bytes.ts';
import { StateReader, StateWriter } from '../crdt/state-codec.ts';
import { decodeState, encodeState, type TypedState } from '../crdt/typed-state.ts';
import { grouped, invalid } from '../failure.ts';
import { revisionReplica } from '../identity.ts';
import {
  clockLength,
  closedClockLength,
  counterMax,
  readClock,
  readClosedClock,
  writeClock,
  writeClosedClock,
} from './clock-codec.ts';
import {
  compareActors,
  compareDots,
  covers,
  type Dot,
  isClosed,
  timeMicrosMax,
  type VectorClock,
} from './clocks.ts';
import { withoutClosed } from './closed-epochs.ts';
import type { CausalContext, LastTouch, Touch, Version, VersionedRecord } from './record.ts';

const format = 1;
const closedFormat = 2;
/** Added to the format number if the record has a CRDT state. */
const withState = 2;
/** Added to the format number if the record has a history. */
const withHistory = 8;
const crcLength = 4;
export const requestIdLength = 16;
export const expirySumLength = 4;
export const flagDeletion = 1;
export const flagRequestId = 2;
export const flagExpiry = 4;
export const flagExpirySum = 8;
export const flagTouch = 16;
export const flagTouchId = 32;
export const flagKept = 64;
export const flagLastTouch = 128;

/** A sanity limit for the decoder. No record within the size limit can have this many versions. */
const versionsMax = 100_000;

export function encodeRecord(record: VersionedRecord, crc32: Crc32): Uint8Array {
  const { clock, versions, state, history } = record;
  const openLength = clockLength(clock);
  const hasClosed = openLength === 0;
  const stateBytes = state === undefined ? nothing : encodedState(state, clock);
  const writer = new ByteWriter(lengthOf(record, openLength) + stateBytes.length);
  writer.u8(
    (hasClosed ? closedFormat : format) +
      (state === undefined ? 0 : withState) +
      (history === undefined ? 0 : withHistory),
  );
  if (hasClosed) writeClosedClock(writer, clock);
  else writeClock(writer, clock);
  writer.varint(versions.length);
  for (const version of versions) writeVersion(writer, clock, version);
  if (state !== undefined) writer.raw(stateBytes);
  if (history !== undefined) writer.raw(history);
  const body = writer.bytes.subarray(0, writer.length);
  writer.u32(crc32(body));
  return writer.bytes;
}

/**
 * Decodes a record and validates its format, checksum, order and invariant I1, or throws MalformedError. Values are views of
 * `bytes`. Omit `crc32` only for bytes that have just been verified, such as those that a store returns.
 */
export function decodeRecord(bytes: Uint8Array, crc32?: Crc32): VersionedRecord {
  const reader = openChecked(bytes, crc32);
  const hasClosed = hasClosedClock(bytes);
  const clock = hasClosed ? readClosedClock(reader) : readClock(reader);
  const count = reader.varint();
  if (count > versionsMax) throw new MalformedError(`record has too many versions: ${count}`);
  const versions: Version[] = [];
  for (let i = 0; i < count; i++) {
    const version = readVersion(reader, clock, hasClosed);
    const previous = versions[i - 1];
    if (previous !== undefined && compareDots(previous.dot, version.dot) >= 0) {
      throw new MalformedError('versions out of order');
    }
    versions.push(version);
  }
  const state = hasState(bytes) ? decodeState(new StateReader(reader, clock)) : undefined;
  const history = hasHistory(bytes) ? reader.view(reader.remaining) : undefined;
  if (reader.remaining !== 0) throw new MalformedError('trailing bytes after the last version');
  if (hasClosed && withoutClosed(versions, clock) !== versions)
    throw new MalformedError('version clock contains a compacted epoch');
  if (history === undefined) return state === undefined ? { clock, versions } : { clock, versions, state };
  return state === undefined ? { clock, versions, history } : { clock, versions, state, history };
}

function hasClosedClock(bytes: Uint8Array): boolean {
  return (bytes[0] as number) % withState === 0;
}

export function hasState(bytes: Uint8Array): boolean {
  return (bytes[0] as number) % withHistory > withState;
}

export function hasHistory(bytes: Uint8Array): boolean {
  return (bytes[0] as number) > withHistory;
}

export function isRecordFormat(first: number): boolean {
  const plain = first > withHistory ? first - withHistory : first;
  return plain >= format && plain <= closedFormat + withState;
}

/** Verifies the checksum and decodes only the record's clock. */
export function decodeRecordClock(bytes: Uint8Array, crc32: Crc32): VectorClock {
  const reader = openChecked(bytes, crc32);
  return hasClosedClock(bytes) ? readClosedClock(reader) : readClock(reader);
}

export function encodedLength(record: VersionedRecord): number {
  const { clock, state } = record;
  return lengthOf(record, clockLength(clock)) + (state === undefined ? 0 : encodedState(state, clock).length);
}

/** Returns the encoded length without the CRDT state. `openLength` is the result of `clockLength`. */
function lengthOf({ clock, versions, history }: VersionedRecord, openLength: number): number {
  const hasClosed = openLength === 0;
  let length = 1 + crcLength + varintLength(versions.length) + (history?.length ?? 0);
  length += hasClosed ? closedClockLength(clock) : openLength;
  for (const version of versions) {
    length += dotLength(clock, version.dot) + 1 + varintLength(version.clock.length);
    for (const entry of version.clock) {
      length += varintLength(indexOf(clock, entry)) + varintLength(entry.counter);
    }
    length += varintLength(version.writtenAt);
    if (version.requestId !== undefined) length += requestIdLength;
    if (version.expiresAt !== undefined) length += varintLength(version.expiresAt);
    if (version.value !== undefined) length += varintLength(version.value.length) + version.value.length;
    if (version.expirySum !== undefined) length += expirySumLength;
    const { touch, keptSince, lastTouch } = version;
    if (keptSince !== undefined) length += varintLength(keptSince);
    if (lastTouch !== undefined) {
      length += dotLength(clock, lastTouch.dot) + varintLength(lastTouch.writtenAt);
      length += varintLength(lastTouch.since) + varintLength((lastTouch.expiresAt ?? -1) + 1);
    }
    if (touch !== undefined)
      length += dotLength(clock, touch.dot) + varintLength(touch.writtenAt) + (touch.requestId?.length ?? 0);
  }
  return length;
}

function dotLength(clock: VectorClock, dot: Dot): number {
  const index = indexOf(clock, dot);
  const epochLength = isClosed(clock[index] as Dot) ? varintLength(dot.epoch) : 0;
  return varintLength(index) + epochLength + varintLength(dot.counter);
}

const scratch = new ScratchWriter();
const nothing = new Uint8Array(0);

/**
 * Encodes a state into a scratch buffer, which the next call overwrites. Computing the encoded size in
 * advance would double the cost.
 */
function encodedState(state: TypedState, clock: VectorClock): Uint8Array {
  scratch.clear();
  encodeState(state, new StateWriter(scratch, clock));
  return scratch.written;
}

function openChecked(bytes: Uint8Array, crc32: Crc32 | undefined): ByteReader {
  const bodyLength = bytes.length - crcLength;
  if (bodyLength < 3) throw new MalformedError('truncated');
  if (!isRecordFormat(bytes[0] as number))
    throw new MalformedError(`record format ${bytes[0]} (this version reads 1 to 4, and 9 to 12)`);
  if (
    crc32 !== undefined &&
    crc32(bytes.subarray(0, bodyLength)) >>> 0 !== new ByteReader(bytes, bodyLength).u32()
  )
    throw new MalformedError('checksum does not match');
  return new ByteReader(bytes, 1, bodyLength);
}

function writeDot(writer: ByteWriter, clock: VectorClock, dot: Dot): void {
  const index = indexOf(clock, dot);
  writer.varint(index);
  if (isClosed(clock[index] as Dot)) writer.varint(dot.epoch);
  writer.varint(dot.counter);
}

function writeVersion(writer: ByteWriter, clock: VectorClock, version: Version): void {
  const { value, requestId, expiresAt, expirySum, touch, keptSince, lastTouch } = version;
  writeDot(writer, clock, version.dot);
  writer.u8(
    (value === undefined ? flagDeletion : 0) |
      (requestId === undefined ? 0 : flagRequestId) |
      (expiresAt === undefined ? 0 : flagExpiry) |
      (expirySum === undefined ? 0 : flagExpirySum) |
      (touch === undefined ? 0 : flagTouch) |
      (touch?.requestId === undefined ? 0 : flagTouchId) |
      (keptSince === undefined ? 0 : flagKept) |
      (lastTouch === undefined ? 0 : flagLastTouch),
  );
  writer.varint(version.clock.length);
  for (const entry of version.clock) {
    writer.varint(indexOf(clock, entry));
    writer.varint(entry.counter);
  }
  writer.varint(version.writtenAt);
  if (requestId !== undefined) writer.raw(requestId);
  if (expiresAt !== undefined) writer.varint(expiresAt);
  if (expirySum !== undefined) writer.u32(expirySum);
  if (touch !== undefined) {
    writeDot(writer, clock, touch.dot);
    writer.varint(touch.writtenAt);
    if (touch.requestId !== undefined) writer.raw(touch.requestId);
  }
  if (keptSince !== undefined) writer.varint(keptSince);
  if (lastTouch !== undefined) {
    writeDot(writer, clock, lastTouch.dot);
    writer.varint(lastTouch.writtenAt);
    writer.varint(lastTouch.since);
    writer.varint((lastTouch.expiresAt ?? -1) + 1);
  }
  if (value !== undefined) {
    writer.varint(value.length);
    writer.raw(value);
  }
}

function readVersion(reader: ByteReader, clock: VectorClock, hasClosed: boolean): Version {
  const dot = hasClosed ? readDot(reader, clock) : readEntry(reader, clock);
  const flags = reader.u8();
  if ((flags & (flagTouch | flagTouchId)) === flagTouchId)
    throw new MalformedError(`invalid version flags ${flags}`);
  const seen = readVersionClock(reader, clock);
  const writtenAt = reader.varint();
  const requestId = flags & flagRequestId ? reader.view(requestIdLength) : undefined;
  const expiresAt = flags & flagExpiry ? reader.varint() : undefined;
  const expirySum = flags & flagExpirySum ? reader.u32() : undefined;
  const touch = flags & flagTouch ? readTouch(reader, clock, flags) : undefined;
  const keptSince = flags & flagKept ? reader.varint() : undefined;
  const lastTouch = flags & flagLastTouch ? readLastTouch(reader, clock) : undefined;
  const value = flags & flagDeletion ? undefined : reader.view(reader.varint());
  return { dot, clock: seen, value, writtenAt, expiresAt, requestId, expirySum, touch, keptSince, lastTouch };
}

function readLastTouch(reader: ByteReader, clock: VectorClock): LastTouch {
  const dot = readDot(reader, clock);
  const [writtenAt, since, end] = [reader.varint(), reader.varint(), reader.varint()];
  return { dot, writtenAt, since, expiresAt: end === 0 ? undefined : end - 1 };
}

function readTouch(reader: ByteReader, clock: VectorClock, flags: number): Touch {
  const dot = readDot(reader, clock);
  const writtenAt = reader.varint();
  return { dot, writtenAt, requestId: flags & flagTouchId ? reader.view(requestIdLength) : undefined };
}

function readVersionClock(reader: ByteReader, clock: VectorClock): VectorClock {
  const count = reader.varint();
  if (count > clock.length) throw new MalformedError('version clock has more actors than its record');
  const entries: Dot[] = [];
  for (let i = 0; i < count; i++) {
    const entry = readEntry(reader, clock);
    const previous = entries[i - 1];
    if (previous !== undefined && compareActors(previous, entry) >= 0) {
      throw new MalformedError('version clock out of order');
    }
    entries.push(entry);
  }
  return entries;
}

/** Like `readEntry`, but the actor's epoch may be compacted. */
function readDot(reader: ByteReader, clock: VectorClock): Dot {
  const known = clock[reader.varint()];
  if (known === undefined || !isClosed(known)) return readCounter(reader, known);
  const epoch = reader.varint();
  const counter = reader.varint();
  if (epoch === 0 || epoch > known.epoch || counter === 0 || counter > counterMax)
    throw new MalformedError('dot is not covered by the clock');
  return { replica: known.replica, epoch, counter };
}

/** Reads an actor index and a counter. The record's clock must cover the resulting dot (I1). */
function readEntry(reader: ByteReader, clock: VectorClock): Dot {
  return readCounter(reader, clock[reader.varint()]);
}

function readCounter(reader: ByteReader, known: Dot | undefined): Dot {
  const counter = reader.varint();
  if (known === undefined || counter === 0 || counter > known.counter) {
    throw new MalformedError('dot is not covered by the clock');
  }
  return counter === known.counter ? known : { replica: known.replica, epoch: known.epoch, counter };
}

function indexOf(clock: VectorClock, dot: Dot): number {
  for (let i = 0; i < clock.length; i++) {
    const entry = clock[i] as Dot;
    if (entry.replica === dot.replica && entry.epoch === dot.epoch) return i;
  }
  return closedIndexOf(clock, dot);
}

function closedIndexOf(clock: VectorClock, dot: Dot): number {
  const index = clock.findIndex((entry) => isClosed(entry) && covers([entry], dot));
  if (index < 0) throw new Error('assertion failed: the record clock covers every dot in it (I1)');
  return index;
}

/**
 * A context token is opaque to clients. It is bound to one key of one cluster, because another key's clock would supersede values
 * that the client never read.
 *
 * Format 1: u8 format, 8 bytes binding, varint latest written-at, the clock, the individual dots encoded as a clock, u32 CRC-32.
 * Format 2 has a compacted clock. The checksum detects corruption but isn't a signature (see SECURITY.md).
 */
const tokenFormat = 1;
const closedTokenFormat = 2;
const bindingLength = 8;

/** Tokens aren't signed, so this limit keeps a forged token from exhausting a store's counters. Real counters never reach it. */
const tokenCounterMax = 2 ** 48;

/**
 * Returns true if the dot's counter is small enough to accept from a client. The limit is higher for revisions of linearizable
 * keys, because revisions can skip ahead. That is safe, because a store never derives a new revision from a client's input.
 */
export function isCounterInBounds({ replica, counter }: Dot): boolean {
  return counter <= (replica === revisionReplica ? counterMax : tokenCounterMax);
}

/** The maximum size that a key's context may reach through writes. It is enough for about 300 actors. */
export const contextBytesMax = 4096;

/** The maximum size of a token from a client. A merge joins the clocks of up to 15 replicas, and the result must remain usable. */
export const contextTokenBytesMax: number = 16 * contextBytesMax;

export function contextLength(context: CausalContext): number {
  return tokenLength(context, clockLength(context.clock));
}

function tokenLength({ clock, dots, writtenAt }: CausalContext, openLength: number): number {
  const length = openLength === 0 ? closedClockLength(clock) : openLength;
  return 1 + bindingLength + varintLength(writtenAt) + length + clockLength(dots) + crcLength;
}

/** `binding` is an 8-byte hash of the cluster, bucket and key. */
export function encodeContext(context: CausalContext, binding: Uint8Array, crc32: Crc32): Uint8Array {
  const openLength = clockLength(context.clock);
  const hasClosed = openLength === 0;
  const writer = new ByteWriter(tokenLength(context, openLength));
  writer.u8(hasClosed ? closedTokenFormat : tokenFormat);
  writer.raw(binding);
  writer.varint(context.writtenAt);
  if (hasClosed) writeClosedClock(writer, context.clock);
  else writeClock(writer, context.clock);
  writeClock(writer, context.dots);
  writer.u32(crc32(writer.bytes.subarray(0, writer.length)));
  return writer.bytes;
}

export type DecodedContext =
  | { readonly kind: 'context'; readonly context: CausalContext }
  | { readonly kind: 'invalid'; readonly problem: string };

/** Returns problems instead of throwing, because tokens are untrusted client input. */
export function decodeContext(token: Uint8Array, binding: Uint8Array, crc32: Crc32): DecodedContext {
  if (token.length > contextTokenBytesMax)
    return unreadable(`${token.length} bytes (at most ${contextTokenBytesMax})`);
  if (token.length < 1 + bindingLength + 3 + crcLength) return unreadable('truncated');
  if (token[0] !== tokenFormat && token[0] !== closedTokenFormat)
    return unreadable('it is corrupt or from another version of Kindred');
  const bodyLength = token.length - crcLength;
  if (crc32(token.subarray(0, bodyLength)) >>> 0 !== new ByteReader(token, bodyLength).u32()) {
    return unreadable('it is corrupt (checksum does not match)');
  }
  if (!equalBytes(token.subarray(1, 1 + bindingLength), binding)) {
    return unreadable('it belongs to another key, bucket or cluster');
  }
  try {
    const reader = new ByteReader(token, 1 + bindingLength, bodyLength);
    const writtenAt = reader.varint();
    const clock = token[0] === closedTokenFormat ? readClosedClock(reader) : readClock(reader);
    const dots = readClock(reader);
    if (reader.remaining !== 0) return unreadable('it is corrupt (trailing bytes)');
    if (writtenAt > timeMicrosMax) return unreadable('its timestamp is out of bounds');
    if ([...clock, ...dots].some((entry) => !isCounterInBounds(entry) && !isClosed(entry)))
      return unreadable('a counter is out of bounds');
    return { kind: 'context', context: { clock, dots, writtenAt } };
  } catch (error) {
    if (error instanceof MalformedError) return unreadable(`it is corrupt (${error.message})`);
    throw error;
  }
}

function unreadable(problem: string): DecodedContext {
  return { kind: 'invalid', problem };
}

/**
 * Encodes and decodes one cluster's context tokens. Each token is bound to its key by a hash of the cluster ID, a zero byte and the
 * record key.
 */
export class ContextTokens {
  readonly #prefix: Uint8Array;
  readonly #digest64: (bytes: Uint8Array) => Uint8Array;
  readonly #crc32: Crc32;

  /** `clusterId` is UTF-8, and `digest64` returns the eight bytes of xxh64. */
  constructor(clusterId: Uint8Array, digest64: (bytes: Uint8Array) => Uint8Array, crc32: Crc32) {
    this.#prefix = Uint8Array.of(...clusterId, 0);
    this.#digest64 = digest64;
    this.#crc32 = crc32;
  }

  encode(context: CausalContext, recordKey: Uint8Array): Uint8Array {
    return encodeContext(context, this.#binding(recordKey), this.#crc32);
  }

  /** Returns undefined for an empty token. If the token is invalid, throws an OperationError that names `field`. */
  decode(token: Uint8Array, recordKey: Uint8Array, field: string): CausalContext | undefined {
    if (token.length === 0) return undefined;
    if (token.length > contextTokenBytesMax) {
      const problem = `has ${grouped(token.length)} bytes; the limit is ${grouped(contextTokenBytesMax)} bytes`;
      throw invalid(field, problem, 'context-invalid');
    }
    const decoded = decodeContext(token, this.#binding(recordKey), this.#crc32);
    if (decoded.kind === 'context') return decoded.context;
    throw invalid(
      field,
      `is not a context of this key: ${decoded.problem}. Use a context from a response for the same key`,
      'context-invalid',
    );
  }

  #binding(recordKey: Uint8Array): Uint8Array {
    const prefix = this.#prefix;
    const bound = allocateBytes(prefix.length + recordKey.length);
    bound.set(prefix);
    bound.set(recordKey, prefix.length);
    return this.#digest64(bound);
  }
}
