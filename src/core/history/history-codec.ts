/**
 * The canonical encoding of a history, which storage format 16 adds to records and exports:
 *
 *     varint floor, u8 cut, varint purged-at
 *     the entries, ascending by dot, each:
 *       u64 replica, varint epoch, varint counter, varint at, varint request
 *       u8 flags                          1 deletion, 2 follows a gap, 4 unrecorded, and those below
 *       varint length, the author
 *       [8 varint rank], [16 varint until], [32 varint expires-at], [64 varint touched-at], [128 varint length, the value]
 */

import { ByteMeter, ByteReader, type ByteSink, ByteWriter, MalformedError } from '../binary.ts';
import { compareDots, timeMicrosMax } from '../causality/clocks.ts';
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

export function encodeHistory(history: History): Uint8Array {
  const writer = new ByteWriter(historyLength(history));
  writeHistory(writer, history);
  return writer.bytes;
}

export function historyLength(history: History): number {
  const meter = new ByteMeter();
  writeHistory(meter, history);
  return meter.length;
}

export function entryLength(entry: Entry): number {
  const meter = new ByteMeter();
  writeEntry(meter, entry);
  return meter.length;
}

function writeHistory(sink: ByteSink, { floor, cut, purgedAt, entries }: History): void {
  sink.varint(floor);
  sink.u8(cuts.indexOf(cut));
  sink.varint(purgedAt);
  for (const entry of entries) writeEntry(sink, entry);
}

function writeEntry(sink: ByteSink, entry: Entry): void {
  const { dot, at, rank, until, author, value, expiresAt, touchedAt } = entry;
  sink.u32(dot.replica % twoTo32);
  sink.u32(Math.floor(dot.replica / twoTo32));
  sink.varint(dot.epoch);
  sink.varint(dot.counter);
  sink.varint(at);
  sink.varint(entry.request);
  sink.u8(
    (entry.isDeletion ? flagDeletion : 0) |
      (entry.followsGap ? flagGap : 0) |
      (entry.isRecorded ? 0 : flagUnrecorded) |
      (rank === at ? 0 : flagRank) |
      (until === 0 ? 0 : flagUntil) |
      (expiresAt === undefined ? 0 : flagExpiry) |
      (touchedAt === 0 ? 0 : flagTouch) |
      (value === undefined ? 0 : flagValue),
  );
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
  const floor = readTime(reader);
  const cut = cuts[reader.u8()];
  const purgedAt = readTime(reader);
  if (cut === undefined || purgedAt > floor) throw new MalformedError('invalid floor of a history');
  const entries: Entry[] = [];
  for (let previous: Entry | undefined; reader.remaining > 0; ) {
    const entry = readEntry(reader);
    if (previous !== undefined && compareDots(previous.dot, entry.dot) >= 0)
      throw new MalformedError('history entries out of order');
    entries.push(entry);
    previous = entry;
  }
  return { floor, cut, purgedAt, entries };
}

function readEntry(reader: ByteReader): Entry {
  const dot = { replica: reader.u53() as ReplicaId, epoch: reader.varint(), counter: reader.varint() };
  const at = readTime(reader);
  const request = reader.varint();
  const flags = reader.u8();
  const authorLength = reader.varint();
  const author = authorLength === 0 ? noAuthor : reader.view(authorLength);
  const rank = flags & flagRank ? reader.varint() : at;
  const until = flags & flagUntil ? readTime(reader) : 0;
  const expiresAt = flags & flagExpiry ? reader.varint() : undefined;
  const touchedAt = flags & flagTouch ? reader.varint() : 0;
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
    value: flags & flagValue ? reader.view(reader.varint()) : undefined,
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
