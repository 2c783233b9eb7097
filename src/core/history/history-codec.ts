/**
 * The canonical encoding of a history, which storage format 16 adds to records and exports:
 *
 *     varint floor, u8 cut, varint purged-at
 *     the entries, ascending by dot, each:
 *       u8 flags                          1 deletion, 2 follows a gap, 4 unrecorded, and those below
 *       u8 length of the numbers, varint length of the author, [128 varint length of the value]
 *       the numbers: u64 replica, varint epoch, varint counter, varint at, varint request,
 *                    [8 varint rank], [16 varint until], [32 varint expires-at], [64 varint touched-at]
 *       the author, [128 the value]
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
    const start = writer.length;
    writeLengths(writer, entry);
    const numbersAt = writer.length;
    writeNumbers(writer, entry);
    writer.bytes[start + 1] = writer.length - numbersAt;
    writer.part(entry.author, 0, entry.author.length);
    if (entry.value !== undefined) writer.raw(entry.value);
  }
  return writer.bytes.subarray(0, writer.length);
}

export function entryLength(entry: Entry): number {
  const meter = new ByteMeter();
  writeLengths(meter, entry);
  writeNumbers(meter, entry);
  return meter.length + entry.author.length + (entry.value?.length ?? 0);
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

/** The caller fills in the length of the numbers. */
function writeLengths(sink: ByteSink, entry: Entry): void {
  sink.u8(flagsOf(entry));
  sink.u8(0);
  sink.varint(entry.author.length);
  if (entry.value !== undefined) sink.varint(entry.value.length);
}

function writeNumbers(sink: ByteSink, { dot, at, request, rank, until, expiresAt, touchedAt }: Entry): void {
  sink.u32(dot.replica >>> 0);
  sink.u32(Math.floor(dot.replica / twoTo32));
  sink.varint(dot.epoch);
  sink.varint(dot.counter);
  sink.varint(at);
  sink.varint(request);
  if (rank !== at) sink.varint(rank);
  if (until !== 0) sink.varint(until);
  if (expiresAt !== undefined) sink.varint(expiresAt);
  if (touchedAt !== 0) sink.varint(touchedAt);
}

/** The values and authors are views of `bytes`. Throws MalformedError. */
export function decodeHistory(bytes: Uint8Array): History {
  const reader = new ByteReader(bytes);
  const history = readFloor(reader);
  while (reader.remaining > 0) append(history.entries, readEntry(reader));
  return history;
}

/**
 * Decodes two histories, but skips the replaced values that they share. After a write, those are nearly all entries. A dot identifies
 * one value, so the values aren't compared. Throws MalformedError.
 */
export function decodeDifferences(a: Uint8Array, b: Uint8Array): readonly [History, History] {
  const left = new ByteReader(a);
  const right = new ByteReader(b);
  const ours = readFloor(left);
  const theirs = readFloor(right);
  for (;;) {
    skipShared(left, right);
    if (left.remaining === 0 && right.remaining === 0) return [ours, theirs];
    const order =
      left.remaining === 0 ? 1 : right.remaining === 0 ? -1 : compareDots(nextDot(left), nextDot(right));
    if (order <= 0) append(ours.entries, readEntry(left));
    if (order >= 0) append(theirs.entries, readEntry(right));
  }
}

/** Advances both readers past the entries that have a value and are the same in both. */
function skipShared(left: ByteReader, right: ByteReader): void {
  const a = left.source;
  const b = right.source;
  const ahead = new ByteReader(a, a.length - left.remaining);
  while (right.remaining > 0 && ahead.remaining > 0 && (ahead.u8() & flagValue) !== 0) {
    const described = ahead.u8() + ahead.varint();
    const valueLength = ahead.varint();
    const end = ahead.skip(described + valueLength) + described;
    const start = a.length - left.remaining;
    if (end - start > right.remaining) return;
    for (let i = start, j = b.length - right.remaining; i < end; i++, j++) if (a[i] !== b[j]) return;
    left.skip(end - start + valueLength);
    right.skip(end - start + valueLength);
  }
}

function nextDot({ source, remaining }: ByteReader): Dot {
  const reader = new ByteReader(source, source.length - remaining);
  const flags = reader.u8();
  reader.u8();
  reader.varint();
  if (flags & flagValue) reader.varint();
  return readDot(reader);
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
  const length = reader.u8();
  const authorLength = reader.varint();
  const valueLength = flags & flagValue ? reader.varint() : 0;
  const after = reader.remaining - length;
  const dot = readDot(reader);
  const at = readTime(reader);
  const request = reader.varint();
  const rank = flags & flagRank ? reader.varint() : at;
  const until = flags & flagUntil ? readTime(reader) : 0;
  const expiresAt = flags & flagExpiry ? reader.varint() : undefined;
  const touchedAt = flags & flagTouch ? reader.varint() : 0;
  if (reader.remaining !== after) throw new MalformedError('wrong length of a history entry');
  const author = authorLength === 0 ? noAuthor : reader.view(authorLength);
  const value = flags & flagValue ? reader.view(valueLength) : undefined;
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
