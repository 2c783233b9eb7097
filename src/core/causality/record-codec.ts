/**
 * The canonical bytes of a record, on disk and between replicas. Equal records are equal bytes, so a digest of the bytes
 * compares replicas, and repair falls silent (riak_kv#1189 hashed an unordered map, and repaired for ever).
 *
 * Format 1, all of it fixed for ever: a new layout takes a new first byte.
 *
 *     u8 format = 1
 *     varint actors, then each: u64 replica, varint epoch, varint counter       the record's clock, ascending
 *     varint versions, then each, ascending by dot:
 *       varint actor index, varint counter                                      the dot
 *       u8 flags                                                                1 deletion, 2 request id, 4 expiry
 *       varint entries, then each: varint actor index, varint counter           the version's clock
 *       varint written-at, [16 bytes request id], [varint expires-at]
 *       [varint length, value]                                                  absent for a deletion
 *     u32 CRC-32 of everything before it
 *
 * Format 2 is for records whose clock has closed entries (clock-codec.ts), and for no other. It differs in two places: the record's
 * clock has its second form; and where the actor index of a version's dot is that of a closed entry, the dot's epoch follows it.
 *
 * Formats 3 and 4 are formats 1 and 2 with a value that merges by itself, whose state (core/crdt/typed-state.ts) follows the versions.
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
import { grouped, invalid } from '../coordinator/failure.ts';
import { StateReader, StateWriter } from '../crdt/state-codec.ts';
import { decodeState, encodeState, type TypedState } from '../crdt/typed-state.ts';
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
import type { CausalContext, Version, VersionedRecord } from './record.ts';

const format = 1;
const closedFormat = 2;
/** Added to the format of a record that has a state. */
const withState = 2;
const crcLength = 4;
const requestIdLength = 16;
const flagDeletion = 1;
const flagRequestId = 2;
const flagExpiry = 4;

/** More versions than any record within its size limit can have. Protects the decoder, and is not a policy. */
const versionsMax = 100_000;

export function encodeRecord(record: VersionedRecord, crc32: Crc32): Uint8Array {
  const { clock, versions, state } = record;
  const openLength = clockLength(clock);
  const hasClosed = openLength === 0;
  const stateBytes = state === undefined ? nothing : encodedState(state, clock);
  const writer = new ByteWriter(lengthOf(record, openLength) + stateBytes.length);
  writer.u8((hasClosed ? closedFormat : format) + (state === undefined ? 0 : withState));
  if (hasClosed) writeClosedClock(writer, clock);
  else writeClock(writer, clock);
  writer.varint(versions.length);
  for (const version of versions) writeVersion(writer, clock, hasClosed, version);
  if (state !== undefined) writer.raw(stateBytes);
  const body = writer.bytes.subarray(0, writer.length);
  writer.u32(crc32(body));
  return writer.bytes;
}

/**
 * Decodes and checks everything: format, checksum, order, I1. Values are views of `bytes`. Without `crc32`, the bytes must just
 * have passed a checksum, like those that a store returns. Throws MalformedError.
 */
export function decodeRecord(bytes: Uint8Array, crc32?: Crc32): VersionedRecord {
  const reader = openChecked(bytes, crc32);
  const hasClosed = hasClosedClock(bytes);
  const clock = hasClosed ? readClosedClock(reader) : readClock(reader);
  const count = reader.varint();
  if (count > versionsMax) throw new MalformedError(`record of ${count} versions`);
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
  if (reader.remaining !== 0) throw new MalformedError('bytes after the last version');
  if (hasClosed && withoutClosed(versions, clock) !== versions)
    throw new MalformedError('a version clock with a closed epoch');
  return state === undefined ? { clock, versions } : { clock, versions, state };
}

/** Whether the clock of an encoded record has its second form. */
function hasClosedClock([first]: Uint8Array): boolean {
  return (first as number) % withState === 0;
}

/** Whether an encoded record has a value that merges by itself. */
function hasState([first]: Uint8Array): boolean {
  return (first as number) > withState;
}

/** Only the clock of an encoded record, for callers that store the record without reading more of it. Checks the checksum. */
export function decodeRecordClock(bytes: Uint8Array, crc32: Crc32): VectorClock {
  const reader = openChecked(bytes, crc32);
  return hasClosedClock(bytes) ? readClosedClock(reader) : readClock(reader);
}

/** Exact length of `encodeRecord(record)` in bytes. */
export function encodedLength(record: VersionedRecord): number {
  const { clock, state } = record;
  return lengthOf(record, clockLength(clock)) + (state === undefined ? 0 : encodedState(state, clock).length);
}

/** Of a record without its state. `openLength`: that of `clockLength`. */
function lengthOf({ clock, versions }: VersionedRecord, openLength: number): number {
  const hasClosed = openLength === 0;
  let length = 1 + crcLength + varintLength(versions.length);
  length += hasClosed ? closedClockLength(clock) : openLength;
  for (const version of versions) {
    const index = indexOf(clock, version.dot);
    length += varintLength(index) + varintLength(version.dot.counter) + 1;
    if (hasClosed && isClosed(clock[index] as Dot)) length += varintLength(version.dot.epoch);
    length += varintLength(version.clock.length);
    for (const entry of version.clock) {
      length += varintLength(indexOf(clock, entry)) + varintLength(entry.counter);
    }
    length += varintLength(version.writtenAt);
    if (version.requestId !== undefined) length += requestIdLength;
    if (version.expiresAt !== undefined) length += varintLength(version.expiresAt);
    if (version.value !== undefined) length += varintLength(version.value.length) + version.value.length;
  }
  return length;
}

const scratch = new ScratchWriter();
const nothing = new Uint8Array(0);

/** Valid until the next call. Measuring a state is as much work as writing it. */
function encodedState(state: TypedState, clock: VectorClock): Uint8Array {
  scratch.clear();
  encodeState(state, new StateWriter(scratch, clock));
  return scratch.written;
}

function openChecked(bytes: Uint8Array, crc32: Crc32 | undefined): ByteReader {
  const bodyLength = bytes.length - crcLength;
  if (bodyLength < 3) throw new MalformedError('truncated');
  const newest = closedFormat + withState;
  if ((bytes[0] as number) < format || (bytes[0] as number) > newest)
    throw new MalformedError(`record format ${bytes[0]} (this version reads ${format} to ${newest})`);
  if (
    crc32 !== undefined &&
    crc32(bytes.subarray(0, bodyLength)) >>> 0 !== new ByteReader(bytes, bodyLength).u32()
  )
    throw new MalformedError('checksum does not match');
  return new ByteReader(bytes, 1, bodyLength);
}

function writeVersion(writer: ByteWriter, clock: VectorClock, hasClosed: boolean, version: Version): void {
  const { value, requestId, expiresAt } = version;
  const index = indexOf(clock, version.dot);
  writer.varint(index);
  if (hasClosed && isClosed(clock[index] as Dot)) writer.varint(version.dot.epoch);
  writer.varint(version.dot.counter);
  writer.u8(
    (value === undefined ? flagDeletion : 0) |
      (requestId === undefined ? 0 : flagRequestId) |
      (expiresAt === undefined ? 0 : flagExpiry),
  );
  writer.varint(version.clock.length);
  for (const entry of version.clock) {
    writer.varint(indexOf(clock, entry));
    writer.varint(entry.counter);
  }
  writer.varint(version.writtenAt);
  if (requestId !== undefined) writer.raw(requestId);
  if (expiresAt !== undefined) writer.varint(expiresAt);
  if (value !== undefined) {
    writer.varint(value.length);
    writer.raw(value);
  }
}

function readVersion(reader: ByteReader, clock: VectorClock, hasClosed: boolean): Version {
  const dot = hasClosed ? readDot(reader, clock) : readEntry(reader, clock);
  const flags = reader.u8();
  if (flags > (flagDeletion | flagRequestId | flagExpiry)) throw new MalformedError(`version flags ${flags}`);
  const seen = readVersionClock(reader, clock);
  const writtenAt = reader.varint();
  const requestId = flags & flagRequestId ? reader.view(requestIdLength) : undefined;
  const expiresAt = flags & flagExpiry ? reader.varint() : undefined;
  const value = flags & flagDeletion ? undefined : reader.view(reader.varint());
  return { dot, clock: seen, value, writtenAt, expiresAt, requestId };
}

function readVersionClock(reader: ByteReader, clock: VectorClock): VectorClock {
  const count = reader.varint();
  if (count > clock.length) throw new MalformedError('version knows more actors than its record');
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

/** Like `readEntry`, but the actor's epoch may be closed. */
function readDot(reader: ByteReader, clock: VectorClock): Dot {
  const known = clock[reader.varint()];
  if (known === undefined || !isClosed(known)) return readCounter(reader, known);
  const epoch = reader.varint();
  const counter = reader.varint();
  if (epoch === 0 || epoch > known.epoch || counter === 0 || counter > counterMax)
    throw new MalformedError('a dot that the clock does not cover');
  return { replica: known.replica, epoch, counter };
}

/** A dot, given by the index of its actor in the record's clock. The clock must cover the dot (I1). */
function readEntry(reader: ByteReader, clock: VectorClock): Dot {
  return readCounter(reader, clock[reader.varint()]);
}

function readCounter(reader: ByteReader, known: Dot | undefined): Dot {
  const counter = reader.varint();
  if (known === undefined || counter === 0 || counter > known.counter) {
    throw new MalformedError('a dot that the clock does not cover');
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
 * The context that a client gets with every answer and sends back with its next write: opaque to it, and bound to one
 * key of one cluster, because a clock of another key would supersede values that nobody read.
 *
 * Format 1: u8 format, 8 bytes binding, varint latest written-at, the clock, the single dots in the form of a clock, u32
 * CRC-32. The checksum finds damage; it is no signature (see SECURITY.md). Format 2 has a clock with closed entries.
 */
const tokenFormat = 1;
const closedTokenFormat = 2;
const bindingLength = 8;

/**
 * A token is not a signature, so its numbers are limited. With greater ones, a forged token could leave the store no number to
 * continue from. No key is written 2^48 times.
 */
const tokenCounterMax = 2 ** 48;

/** Whether a client may name this write. Revisions of linearizable keys skip ahead, and no store continues from one that a client names. */
export function isCounterInBounds({ replica, counter }: Dot): boolean {
  return counter <= (replica === revisionReplica ? counterMax : tokenCounterMax);
}

/** Largest token, in bytes: about 300 actors. */
export const contextBytesMax = 4096;

/** Length in bytes of the token for `context`. */
export function contextLength(context: CausalContext): number {
  return tokenLength(context, clockLength(context.clock));
}

function tokenLength({ clock, dots, writtenAt }: CausalContext, openLength: number): number {
  const length = openLength === 0 ? closedClockLength(clock) : openLength;
  return 1 + bindingLength + varintLength(writtenAt) + length + clockLength(dots) + crcLength;
}

/** `binding`: 8 bytes of a hash over cluster, bucket and key. */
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

/** Never throws. Tokens come from clients, so a problem with one is a normal result. */
export function decodeContext(token: Uint8Array, binding: Uint8Array, crc32: Crc32): DecodedContext {
  if (token.length > contextBytesMax) return unreadable(`${token.length} bytes (at most ${contextBytesMax})`);
  if (token.length < 1 + bindingLength + 3 + crcLength) return unreadable('truncated');
  if (token[0] !== tokenFormat && token[0] !== closedTokenFormat)
    return unreadable('made by another version of Kindred, or damaged');
  const bodyLength = token.length - crcLength;
  if (crc32(token.subarray(0, bodyLength)) >>> 0 !== new ByteReader(token, bodyLength).u32()) {
    return unreadable('damaged: its checksum does not match');
  }
  if (!equalBytes(token.subarray(1, 1 + bindingLength), binding)) {
    return unreadable('it belongs to another key, bucket or cluster');
  }
  try {
    const reader = new ByteReader(token, 1 + bindingLength, bodyLength);
    const writtenAt = reader.varint();
    const clock = token[0] === closedTokenFormat ? readClosedClock(reader) : readClock(reader);
    const dots = readClock(reader);
    if (reader.remaining !== 0) return unreadable('damaged: bytes after its end');
    if (writtenAt > timeMicrosMax) return unreadable('its time is out of bounds');
    if ([...clock, ...dots].some((entry) => !isCounterInBounds(entry) && !isClosed(entry)))
      return unreadable('a counter is out of bounds');
    return { kind: 'context', context: { clock, dots, writtenAt } };
  } catch (error) {
    if (error instanceof MalformedError) return unreadable(`damaged: ${error.message}`);
    throw error;
  }
}

function unreadable(problem: string): DecodedContext {
  return { kind: 'invalid', problem };
}

/** The tokens of one cluster. Each is bound to its key by a hash over the cluster's id, a zero byte and the record key. */
export class ContextTokens {
  readonly #prefix: Uint8Array;
  readonly #digest64: (bytes: Uint8Array) => Uint8Array;
  readonly #crc32: Crc32;

  /** `clusterId`: its text as UTF-8. `digest64`: eight bytes of xxh64. */
  constructor(clusterId: Uint8Array, digest64: (bytes: Uint8Array) => Uint8Array, crc32: Crc32) {
    this.#prefix = Uint8Array.of(...clusterId, 0);
    this.#digest64 = digest64;
    this.#crc32 = crc32;
  }

  encode(context: CausalContext, recordKey: Uint8Array): Uint8Array {
    return encodeContext(context, this.#binding(recordKey), this.#crc32);
  }

  /** The context in the request's `field`. An empty token gives `undefined`, as if there were none. Throws OperationError. */
  decode(token: Uint8Array, recordKey: Uint8Array, field: string): CausalContext | undefined {
    if (token.length === 0) return undefined;
    if (token.length > contextBytesMax) {
      const problem = `has ${grouped(token.length)} bytes; the limit is ${grouped(contextBytesMax)} bytes`;
      throw invalid(field, problem, 'context-invalid');
    }
    const decoded = decodeContext(token, this.#binding(recordKey), this.#crc32);
    if (decoded.kind === 'context') return decoded.context;
    throw invalid(
      field,
      `is not a context of this key: ${decoded.problem}. Use one from an answer about this very key`,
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
