import type { Value } from './value.ts';

/** The unique identifier of a write, assigned by the coordinating replica. */
export interface Dot {
  /** The random ID of the replica's store, from 1 to 2^53 - 1. */
  readonly replica: number;
  readonly epoch: number;
  /** The sequence number of the write for this key, replica and epoch, starting at 1. */
  readonly counter: number;
}

interface Written {
  readonly dot: Dot;
  /**
   * The vector clock of the writes that the writer had seen, sorted by (replica, epoch). Each entry covers all counters from 1 up
   * to its `counter`. Version A happened before version B if B's clock covers A's dot.
   */
  readonly clock: readonly Dot[];
  /** The time of the write, according to the coordinating replica's clock. {@link writtenAtMicros} has the full precision. */
  readonly writtenAt: Date;
  /** Microseconds since the Unix epoch, below 2^53. */
  readonly writtenAtMicros: number;
  /** When the version expires. Undefined if it never does. */
  readonly expireTime: Date | undefined;
}

/** A version that holds a value. */
export interface ValueVersion extends Written {
  readonly kind: 'value';
  readonly value: Value;
}

/** A version without a value. It is either a deletion that was concurrent with other writes, or a value that has expired. */
export interface DeletedVersion extends Written {
  readonly kind: 'deleted';
}

/** One of the concurrent versions ("siblings") of a key. */
export type Version = ValueVersion | DeletedVersion;

/** Compares dots by (replica, epoch, counter), which is the order in which the server sorts versions. */
export function compareDots(a: Dot, b: Dot): number {
  return a.replica - b.replica || a.epoch - b.epoch || a.counter - b.counter;
}

/** Compares versions by write time, then by dot. The server treats the greatest version as the latest. */
export function compareWritten(a: Version, b: Version): number {
  return a.writtenAtMicros - b.writtenAtMicros || compareDots(a.dot, b.dot);
}
