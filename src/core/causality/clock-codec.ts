/**
 * The encoding of vector clocks in records and context tokens. The plain form is:
 *
 *     varint entries, then each, ascending: u64 replica, varint epoch, varint counter
 *
 * The compacted form is for clocks with compacted entries. It has the same fields, but the top two bits of the replica select what
 * follows:
 *
 *     0  varint epoch, varint counter      a regular entry
 *     1  varint epoch                      a compacted entry
 *     2  varint epoch, varint counter      a compacted entry up to the previous epoch, then a regular entry (typical after a crash)
 *     3  nothing                           a compacted entry up to `lastEpoch`: the store will never write again
 */

import { type ByteReader, type ByteWriter, MalformedError, varintLength } from '../binary.ts';
import type { ReplicaId } from '../identity.ts';
import { allWrites, compareActors, type Dot, isClosed, type VectorClock } from './clocks.ts';
import { lastEpoch } from './closed-epochs.ts';

/** Decoders reject larger counters, so that `counter + 1` is always an exact integer. */
export const counterMax: number = 2 ** 52;
/** A sanity limit for the decoder. No record within the size limit can have this many actors. */
export const actorsMax = 100_000;
const twoTo32 = 2 ** 32;
const flagShift = 30;

const follows = { entry: 0, closed: 1, closedBefore: 2, nothing: 3 } as const;

/** Returns the length of the plain form, or 0 if the clock needs the compacted form. */
export function clockLength(clock: VectorClock): number {
  let length = varintLength(clock.length);
  for (const entry of clock) {
    if (isClosed(entry)) return 0;
    length += 8 + varintLength(entry.epoch) + varintLength(entry.counter);
  }
  return length;
}

export function writeClock(writer: ByteWriter, clock: VectorClock): void {
  writer.varint(clock.length);
  for (const entry of clock) {
    writer.u64(entry.replica);
    writer.varint(entry.epoch);
    writer.varint(entry.counter);
  }
}

/** Throws MalformedError unless the entries are sorted by actor and within bounds. */
export function readClock(reader: ByteReader): VectorClock {
  const count = countOf(reader);
  const clock: Dot[] = [];
  for (let i = 0; i < count; i++) {
    const entry = { replica: reader.u53() as ReplicaId, epoch: reader.varint(), counter: reader.varint() };
    if (entry.counter === 0 || entry.counter > counterMax) throw new MalformedError('counter out of bounds');
    requireNext(i === 0 ? undefined : clock[i - 1], entry);
    clock.push(entry);
  }
  return clock;
}

export function closedClockLength(clock: VectorClock): number {
  let length = 0;
  let count = 0;
  for (let i = 0; i < clock.length; i++, count++) {
    const kind = kindAt(clock, i);
    if (kind === follows.closedBefore) i++;
    const { epoch, counter } = clock[i] as Dot;
    length += 8;
    if (kind !== follows.nothing) length += varintLength(epoch);
    if (kind === follows.entry || kind === follows.closedBefore) length += varintLength(counter);
  }
  return length + varintLength(count);
}

export function writeClosedClock(writer: ByteWriter, clock: VectorClock): void {
  let count = clock.length;
  for (let i = 0; i < clock.length; i++) if (kindAt(clock, i) === follows.closedBefore) count--;
  writer.varint(count);
  for (let i = 0; i < clock.length; i++) {
    const kind = kindAt(clock, i);
    if (kind === follows.closedBefore) i++;
    const { replica, epoch, counter } = clock[i] as Dot;
    writer.u32(replica % twoTo32);
    writer.u32(Math.floor(replica / twoTo32) + kind * 2 ** flagShift);
    if (kind !== follows.nothing) writer.varint(epoch);
    if (kind === follows.entry || kind === follows.closedBefore) writer.varint(counter);
  }
}

/** Reads the compacted form. Throws MalformedError if the clock is invalid or should have used the plain form. */
export function readClosedClock(reader: ByteReader): VectorClock {
  const count = countOf(reader);
  const clock: Dot[] = [];
  let hasClosed = false;
  for (let i = 0; i < count; i++) {
    const low = reader.u32();
    const high = reader.u32();
    const kind = high >>> flagShift;
    const upper = high & (2 ** flagShift - 1);
    if (upper >= 2 ** 21) throw new MalformedError('integer exceeds 53 bits');
    const replica = (upper * twoTo32 + low) as ReplicaId;
    const epoch = kind === follows.nothing ? lastEpoch : reader.varint();
    if (kind === follows.closedBefore) append(clock, { replica, epoch: epoch - 1, counter: allWrites });
    else if (kind === follows.closed && epoch === lastEpoch)
      throw new MalformedError('non-canonical clock encoding');
    const before = clock.at(-1);
    const isAfterClosed = before?.replica === replica && isClosed(before);
    // A compacted entry followed by an entry for the next epoch must be encoded as a single `closedBefore` item.
    if (kind === follows.entry && isAfterClosed && before.epoch + 1 === epoch)
      throw new MalformedError('non-canonical clock encoding');
    const standsForAll = kind === follows.closed || kind === follows.nothing;
    append(clock, { replica, epoch, counter: standsForAll ? allWrites : counterIn(reader) });
    hasClosed ||= kind !== follows.entry;
  }
  if (!hasClosed) throw new MalformedError('non-canonical clock encoding');
  return clock;
}

function kindAt(clock: VectorClock, at: number): number {
  const entry = clock[at] as Dot;
  const { replica, epoch } = entry;
  if (!isClosed(entry)) return follows.entry;
  if (epoch === lastEpoch) return follows.nothing;
  const next = clock[at + 1];
  return next?.replica === replica && next.epoch === epoch + 1 ? follows.closedBefore : follows.closed;
}

function countOf(reader: ByteReader): number {
  const count = reader.varint();
  if (count > actorsMax) throw new MalformedError(`clock has too many entries: ${count}`);
  return count;
}

function counterIn(reader: ByteReader): number {
  const counter = reader.varint();
  if (counter === 0 || counter > counterMax) throw new MalformedError('counter out of bounds');
  return counter;
}

function requireNext(previous: Dot | undefined, entry: Dot): void {
  if (entry.replica === 0 || entry.epoch < 1 || entry.epoch > lastEpoch)
    throw new MalformedError('invalid actor');
  if (previous !== undefined && compareActors(previous, entry) >= 0) {
    throw new MalformedError('clock out of order');
  }
}

function append(clock: Dot[], entry: Dot): void {
  const previous = clock.at(-1);
  requireNext(previous, entry);
  // A compacted entry must be its replica's first entry, because it covers all earlier ones.
  if (isClosed(entry) && previous?.replica === entry.replica)
    throw new MalformedError('non-canonical clock encoding');
  clock.push(entry);
}
