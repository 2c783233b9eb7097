/**
 * An in-memory ring buffer of a node's record changes, in order. Each entry holds a partition and a key. A reader's only state is
 * its position, so slow readers cost nothing. If a reader falls too far behind, its unread changes are overwritten.
 *
 * Invariants (change-log.test.ts): positions count up from 1. The log holds every change from `first` to `end`, and its size never
 * exceeds `bytesMax`.
 */

import { assert } from '../../core/assert.ts';
import { type PartitionId, partitionId } from '../../core/identity.ts';

/** A chunk of the log. When the log is full, the oldest segment is evicted as a whole. */
interface Segment {
  /** The position of the segment's first change. */
  readonly first: number;
  readonly bytes: Uint8Array;
  /** The byte offset of every 64th change, so that a reader can seek without scanning the segment. */
  readonly marks: number[];
  changes: number;
  used: number;
}

/** Each key is preceded by a two-byte partition number and a two-byte key length. */
const headerLength = 4;
const changesPerMark = 64;
const segments = 64;
const segmentBytesMin = 4 * 1024;
const segmentBytesMax = 1024 * 1024;

const noPrefix = new Uint8Array(0);

/** `recordKey` is a view that is valid only until the callback returns. Return `stop` to end the read before this change. */
export type ShowChange = (partition: PartitionId, recordKey: Uint8Array, position: number) => unknown;

export class ChangeLog {
  /** A number that identifies the log within this store. Newer logs have higher numbers. */
  readonly name: number;
  readonly #segmentBytes: number;
  readonly #segmentsMax: number;
  readonly #segments: Segment[] = [];
  #end = 0;

  constructor(name: number, bytesMax: number) {
    this.name = name;
    this.#segmentBytes = Math.min(
      segmentBytesMax,
      Math.max(segmentBytesMin, Math.floor(bytesMax / segments)),
    );
    this.#segmentsMax = Math.max(2, Math.floor(bytesMax / this.#segmentBytes));
  }

  /** The position of the oldest retained change. */
  get first(): number {
    return this.#segments[0]?.first ?? 1;
  }

  /** The position of the newest change, or 0. */
  get end(): number {
    return this.#end;
  }

  get bytes(): number {
    return this.#segments.length * this.#segmentBytes;
  }

  /** Returns true if the log still has all changes after this position. */
  reachesBackTo(position: number): boolean {
    return position >= this.first - 1 && position <= this.#end;
  }

  append(partition: PartitionId, recordKey: Uint8Array): number {
    const { length } = recordKey;
    const segment = this.#segmentFor(headerLength + length);
    const { bytes, used } = segment;
    if (segment.changes % changesPerMark === 0) segment.marks.push(used);
    bytes[used] = partition;
    bytes[used + 1] = partition >> 8;
    bytes[used + 2] = length;
    bytes[used + 3] = length >> 8;
    bytes.set(recordKey, used + headerLength);
    segment.used = used + headerLength + length;
    segment.changes++;
    this.#end++;
    return this.#end;
  }

  /**
   * Visits up to `changesMax` changes after `position`, and returns the position of the last one visited. The log must still hold
   * all changes after `position`. Keys without the prefix are skipped, which is many times faster than showing them.
   */
  readAfter(position: number, changesMax: number, show: ShowChange, prefix: Uint8Array = noPrefix): number {
    assert(this.reachesBackTo(position), 'the log covers the read position');
    const last = Math.min(this.#end, position + changesMax);
    let next = position + 1;
    for (const segment of this.#segments) {
      if (next > last) break;
      const behind = segment.first + segment.changes;
      if (next >= behind) continue;
      const to = Math.min(last + 1, behind);
      next = showSegment(segment, next, to, show, prefix);
      if (next < to) return next - 1;
    }
    return last;
  }

  #segmentFor(length: number): Segment {
    const newest = this.#segments.at(-1);
    if (newest !== undefined && newest.used + length <= this.#segmentBytes) return newest;
    const oldest = this.#segments.length >= this.#segmentsMax ? this.#segments.shift() : undefined;
    const bytes = oldest?.bytes ?? new Uint8Array(this.#segmentBytes);
    const segment = { first: this.#end + 1, bytes, marks: [], changes: 0, used: 0 };
    this.#segments.push(segment);
    return segment;
  }
}

/** Visits the changes from `from` (inclusive) to `to` (exclusive), and returns the position at which it stopped. */
function showSegment(
  { first, bytes, marks }: Segment,
  from: number,
  to: number,
  show: ShowChange,
  prefix: Uint8Array,
): number {
  const mark = Math.floor((from - first) / changesPerMark);
  let at = marks[mark] as number;
  for (let position = first + mark * changesPerMark; position < to; position++) {
    const length = (bytes[at + 2] as number) | ((bytes[at + 3] as number) << 8);
    const key = at + headerLength;
    if (position >= from && length >= prefix.length && hasPrefix(bytes, key, prefix)) {
      const partition = partitionId((bytes[at] as number) | ((bytes[at + 1] as number) << 8));
      if (show(partition, bytes.subarray(key, key + length), position) === 'stop') return position;
    }
    at = key + length;
  }
  return to;
}

/** Compares backward, because most keys begin with the same bucket name. */
function hasPrefix(bytes: Uint8Array, start: number, prefix: Uint8Array): boolean {
  for (let at = prefix.length - 1; at >= 0; at--) if (bytes[start + at] !== prefix[at]) return false;
  return true;
}
