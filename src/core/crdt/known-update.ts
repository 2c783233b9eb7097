/**
 * An update whose request ID is kept in the record, so that a retry isn't applied twice. This class is on a hot path: a busy
 * counter keeps 32 of these updates, and every write decodes and encodes them all.
 */

import { type Actor, compareDots, type Dot } from '../causality/clocks.ts';
import type { ReplicaId } from '../identity.ts';
import type { Write } from './data-type.ts';
import { mergeSorted } from './merge-sorted.ts';
import type { StateReader, StateWriter } from './state-codec.ts';
import type { Update } from './update.ts';

const requestIdLength = 16;
/** The number of updates that a state remembers. */
export const updatesMax = 32;

export class KnownUpdate implements Dot {
  readonly replica: ReplicaId;
  readonly epoch: number;
  readonly counter: number;
  readonly writtenAt: number;
  /** The CRC-32 of the requested changes. A retry must request the same changes. */
  readonly fingerprint: number;
  /**
   * The buffer that contains the request ID, and the ID's offset. Allocating an array per ID would dominate the cost of an update.
   */
  readonly #source: Uint8Array;
  readonly #from: number;

  /** The request ID is the 16 bytes of `source` that start at `from`. */
  constructor(
    { replica, epoch }: Actor,
    counter: number,
    writtenAt: number,
    fingerprint: number,
    source: Uint8Array,
    from = 0,
  ) {
    this.replica = replica;
    this.epoch = epoch;
    this.counter = counter;
    this.writtenAt = writtenAt;
    this.fingerprint = fingerprint;
    this.#source = source;
    this.#from = from;
  }

  get requestId(): Uint8Array {
    return this.#source.subarray(this.#from, this.#from + requestIdLength);
  }

  isOf(requestId: Uint8Array): boolean {
    for (let at = 0; at < requestIdLength; at++)
      if (this.#source[this.#from + at] !== requestId[at]) return false;
    return true;
  }

  /** Encodes the time as an offset from `changedAt` to save space. */
  encode(writer: StateWriter, changedAt: number): void {
    writer.dot(this);
    writer.varint(changedAt - this.writtenAt);
    writer.part(this.#source, this.#from, requestIdLength);
    writer.u32(this.fingerprint);
  }

  /** Throws MalformedError if the encoding is invalid. */
  static decode(reader: StateReader, changedAt: number): KnownUpdate {
    const actor = reader.actor();
    const counter = reader.counter(actor);
    const writtenAt = changedAt - reader.varint();
    if (writtenAt < 0) throw reader.malformed('update time is before 1970');
    const from = reader.skip(requestIdLength);
    return new KnownUpdate(actor, counter, writtenAt, reader.u32(), reader.source, from);
  }
}

/**
 * Inserts an update in timestamp order. The new update normally goes last, unless a client has forged a context with a timestamp
 * far in the future.
 */
export function withLatest(
  updates: readonly KnownUpdate[],
  { requestId, fingerprint }: Update,
  { dot, writtenAt }: Write,
): readonly KnownUpdate[] {
  if (requestId === undefined) return updates;
  const known = new KnownUpdate(dot, dot.counter, writtenAt, fingerprint, requestId);
  const last = updates.at(-1);
  return last === undefined || last.writtenAt < known.writtenAt
    ? [...updates, known].slice(-updatesMax)
    : latestUpdates(updates, [known]);
}

export function latestUpdates(a: readonly KnownUpdate[], b: readonly KnownUpdate[]): readonly KnownUpdate[] {
  if (a === b || b.length === 0) return a;
  const all = mergeSorted(a, b, compareUpdates, (x, y) => x ?? y);
  if (all.length <= updatesMax) return all;
  const latest = all.slice(-updatesMax);
  return latest.every((update, index) => update === a[index]) ? a : latest;
}

export function compareUpdates(a: KnownUpdate, b: KnownUpdate): number {
  return a.writtenAt - b.writtenAt || compareDots(a, b);
}
