/**
 * The canonical encoding of a history, which storage format 16 adds to records and exports:
 *
 *     varint floor, u8 cut, varint purged-at
 *     the entries, ascending by dot, each:
 *       u8 flags                          1 deletion, 2 follows a gap, 4 unrecorded, and those below
 *       u32 length of the rest
 *       u64 replica, varint epoch, varint counter, varint at, varint request
 *       varint length, the author
 *       [8 varint rank], [16 varint until], [32 varint expires-at], [64 varint touched-at], [128 varint length, the value]
 */

import { ByteMeter, ByteReader, type ByteSink, ByteWriter, MalformedError } from '../binary.ts';
import { compareDots, type Dot, timeMicrosMax } from '../causality/clocks.ts';
import type { ReplicaId } from '../identity.ts';
import { cuts, type Entry, type History, noAuthor } from './entry.ts';

const flagDeletion = 1;
const flagGap = 2;
const flagUnrecorded = 4;
const flagRank = 8;
const flagUntil = 16;
const flagExpiry = 32;
const flagTouch = 64;
const flagValue = 128;
const twoTo32 = 2 ** 32;

/** The flags and the length of an entry. */
const frameLength = 5;
/** Apart from its author and value, no entry is longer. */
const fieldsLengthMax = 88;
/** The same without a rank, an expiry and a touch. */
const usualLengthMax = 64;

export function encodeHistory({ floor, cut, purgedAt, entries }: History): Uint8Array {
  // An upper bound saves a pass over the numbers.
  let lengthMax = usualLengthMax;
  for (const { at, rank, expiresAt, touchedAt, author, value } of entries) {
    const isUsual = rank === at && expiresAt === undefined && touchedAt === 0;
    lengthMax += (isUsual ? usualLengthMax : fieldsLengthMax) + author.length + (value?.length ?? 0);
  }
  const writer = new ByteWriter(lengthMax);
  writer.varint(floor);
  writer.u8(cuts.indexOf(cut));
  writer.varint(purgedAt);
  for (const entry of entries) {
    writer.u8(flagsOf(entry));
    const lengthAt = writer.length;
    writer.u32(0);
    writeFields(writer, entry);
    const length = writer.length - lengthAt - 4;
    for (let byte = 0; byte < 4; byte++) writer.bytes[lengthAt + byte] = length >>> (8 * byte);
  }
  return writer.bytes.subarray(0, writer.length);
}

export function entryLength(entry: Entry): number {
  const meter = new ByteMeter();
  writeFields(meter, entry);
  return frameLength + meter.length;
}

function flagsOf({
  at,
  rank,
  until,
  value,
  expiresAt,
  touchedAt,
  isDeletion,
  followsGap,
  isRecorded,
}: Entry): number {
  return (
    (isDeletion ? flagDeletion : 0) |
    (followsGap ? flagGap : 0) |
    (isRecorded ? 0 : flagUnrecorded) |
    (rank === at ? 0 : flagRank) |
    (until === 0 ? 0 : flagUntil) |
    (expiresAt === undefined ? 0 : flagExpiry) |
    (touchedAt === 0 ? 0 : flagTouch) |
    (value === undefined ? 0 : flagValue)
  );
}

function writeFields(sink: ByteSink, entry: Entry): void {
  const { dot, at, rank, until, author, value, expiresAt, touchedAt } = entry;
  sink.u32(dot.replica % twoTo32);
  sink.u32(Math.floor(dot.replica / twoTo32));
  sink.varint(dot.epoch);
  sink.varint(dot.counter);
  sink.varint(at);
  sink.varint(entry.request);
  sink.varint(author.length);
  sink.part(author, 0, author.length);
  if (rank !== at) sink.varint(rank);
  if (until !== 0) sink.varint(until);
  if (expiresAt !== undefined) sink.varint(expiresAt);
  if (touchedAt !== 0) sink.varint(touchedAt);
  if (value === undefined) return;
  sink.varint(value.length);
  sink.raw(value);
}

/** The values and authors are views of `bytes`. Throws MalformedError. */
export function decodeHistory(bytes: Uint8Array): History {
  const reader = new ByteReader(bytes);
  const history = readFloor(reader);
  while (reader.remaining > 0) append(history.entries, readEntry(reader));
  return history;
}

/**
 * Decodes two histories, but skips most of the replaced values that they share. After a write, those are nearly all entries. A dot
 * identifies one value, so only the start of a long entry is compared. Throws MalformedError.
 */
export function decodeDifferences(a: Uint8Array, b: Uint8Array): [History, History] {
  const [left, right] = [new ByteReader(a), new ByteReader(b)];
  const [ours, theirs] = [readFloor(left), readFloor(right)];
  while (left.remaining > 0 || right.remaining > 0) {
    const [i, j] = [a.length - left.remaining, b.length - right.remaining];
    const shared = sharedLength(a, i, b, j);
    if (shared > 0) {
      left.skip(shared);
      right.skip(shared);
      continue;
    }
    const order = i === a.length ? 1 : j === b.length ? -1 : compareDots(dotAt(a, i), dotAt(b, j));
    if (order <= 0) append(ours.entries, readEntry(left));
    if (order >= 0) append(theirs.entries, readEntry(right));
  }
  return [ours, theirs];
}

/** Returns the length of the entry at both offsets if it has a value, and otherwise 0. */
function sharedLength(a: Uint8Array, i: number, b: Uint8Array, j: number): number {
  if (((a[i] ?? 0) & flagValue) === 0 || a.length - i < frameLength) return 0;
  const length = frameLength + new ByteReader(a, i + 1).u32();
  const compared = Math.min(length, fieldsLengthMax);
  for (let at = 0; at < compared; at++) if (a[i + at] !== b[j + at]) return 0;
  return length;
}

function dotAt(bytes: Uint8Array, offset: number): Dot {
  return readDot(new ByteReader(bytes, offset + frameLength));
}

function readFloor(reader: ByteReader): History & { readonly entries: Entry[] } {
  const floor = readTime(reader);
  const cut = cuts[reader.u8()];
  const purgedAt = readTime(reader);
  if (cut === undefined || purgedAt > floor) throw new MalformedError('invalid floor of a history');
  return { floor, cut, purgedAt, entries: [] };
}

function append(entries: Entry[], entry: Entry): void {
  const previous = entries.at(-1);
  if (previous !== undefined && compareDots(previous.dot, entry.dot) >= 0)
    throw new MalformedError('history entries out of order');
  entries.push(entry);
}

function readDot(reader: ByteReader): Dot {
  return { replica: reader.u53() as ReplicaId, epoch: reader.varint(), counter: reader.varint() };
}

function readEntry(reader: ByteReader): Entry {
  const flags = reader.u8();
  const length = reader.u32();
  const after = reader.remaining - length;
  const dot = readDot(reader);
  const at = readTime(reader);
  const request = reader.varint();
  const authorLength = reader.varint();
  const author = authorLength === 0 ? noAuthor : reader.view(authorLength);
  const rank = flags & flagRank ? reader.varint() : at;
  const until = flags & flagUntil ? readTime(reader) : 0;
  const expiresAt = flags & flagExpiry ? reader.varint() : undefined;
  const touchedAt = flags & flagTouch ? reader.varint() : 0;
  const value = flags & flagValue ? reader.view(reader.varint()) : undefined;
  if (reader.remaining !== after) throw new MalformedError('wrong length of a history entry');
  return {
    dot,
    at,
    rank,
    until,
    request,
    author,
    followsGap: (flags & flagGap) !== 0,
    isRecorded: (flags & flagUnrecorded) === 0,
    isDeletion: (flags & flagDeletion) !== 0,
    value,
    expiresAt,
    touchedAt,
  };
}

/** Each write may add a microsecond to the latest time, so the bound leaves room above the greatest timestamp. */
function readTime(reader: ByteReader): number {
  const micros = reader.varint();
  if (micros > 1.5 * timeMicrosMax) throw new MalformedError('a time in a history is out of bounds');
  return micros;
}
