/** Dots, actors, vector clocks and the hybrid logical clock, which together identify and order writes. */

import type { ReplicaId } from '../identity.ts';
import { lowerBound } from '../sorted-search.ts';

export interface Actor {
  readonly replica: ReplicaId;
  /** An unsigned 32-bit integer, starting at 1. */
  readonly epoch: number;
}

export interface Dot extends Actor {
  /** Numbers an actor's writes to one key consecutively, starting at 1. Always below 2^53. */
  readonly counter: number;
}

/** Orders actors by replica, then epoch. The canonical encoding depends on this order, so it must not change. */
export function compareActors(a: Actor, b: Actor): number {
  return a.replica - b.replica || a.epoch - b.epoch;
}

/** Orders dots by actor, then counter. The canonical encoding depends on this order, so it must not change. */
export function compareDots(a: Dot, b: Dot): number {
  return a.replica - b.replica || a.epoch - b.epoch || a.counter - b.counter;
}

export function sameDot(a: Dot, b: Dot): boolean {
  return a.counter === b.counter && a.replica === b.replica && a.epoch === b.epoch;
}

/** Formats a dot as `replica:epoch:counter`, or a compacted entry as `replica:..epoch`. The replica is in hexadecimal. */
export function dotText({ replica, epoch, counter }: Dot): string {
  const writes = counter === allWrites ? `..${epoch}` : `${epoch}:${counter}`;
  return `${replica.toString(16).padStart(14, '0')}:${writes}`;
}

export type VectorClock = readonly Dot[];

/**
 * The counter value that marks a clock entry as compacted (see `closed-epochs.ts`). A compacted entry covers all of a replica's
 * writes up to and including the entry's epoch. It always precedes the replica's other entries in the clock.
 */
export const allWrites: number = 2 ** 53 - 1;

/**
 * Returns true for a compacted entry. Every write calls this function for each clock entry, so it uses a
 * literal, which is faster than reading `allWrites`.
 */
export function isClosed({ counter }: Dot): boolean {
  return counter === 9_007_199_254_740_991;
}

export const emptyClock: VectorClock = [];

/** Up to this many entries are faster to scan than to search. An imported clock can have tens of thousands. */
const scannedEntriesMax = 32;

/** Returns the number of writes by `actor` that the clock covers. */
export function counterOf(clock: VectorClock, actor: Actor): number {
  if (clock.length > scannedEntriesMax) {
    const entry = clock[lowerBound(clock, actor, compareActors)];
    return entry?.replica === actor.replica && (entry.epoch === actor.epoch || isClosed(entry))
      ? entry.counter
      : 0;
  }
  for (const entry of clock) {
    if (entry.replica !== actor.replica) continue;
    if (entry.epoch === actor.epoch) return entry.counter;
    if (entry.epoch > actor.epoch) return isClosed(entry) ? allWrites : 0;
  }
  return 0;
}

export function covers(clock: VectorClock, dot: Dot): boolean {
  return counterOf(clock, dot) >= dot.counter;
}

/** Returns true if `a` covers every write that `b` covers. */
export function descends(a: VectorClock, b: VectorClock): boolean {
  if (a === b) return true;
  let i = 0;
  for (const entry of b) {
    while (i < a.length && compareActors(a[i] as Dot, entry) < 0) i++;
    const mine = a[i];
    if (mine === undefined || mine.replica !== entry.replica) return false;
    if (mine.epoch === entry.epoch ? mine.counter < entry.counter : !isClosed(mine)) return false;
  }
  return true;
}

export function sameClock(a: VectorClock, b: VectorClock): boolean {
  return a === b || (a.length === b.length && a.every((dot, index) => sameDot(dot, b[index] as Dot)));
}

/** Returns the least upper bound of two clocks, reusing an argument if possible. */
export function joinClocks(a: VectorClock, b: VectorClock): VectorClock {
  if (descends(a, b)) return a;
  if (descends(b, a)) return b;
  const joined: Dot[] = [];
  let i = 0;
  let j = 0;
  while (i < a.length && j < b.length) {
    const left = a[i] as Dot;
    const right = b[j] as Dot;
    const order = compareActors(left, right);
    if (order < 0) {
      pushEntry(joined, left);
      i++;
    } else if (order > 0) {
      pushEntry(joined, right);
      j++;
    } else {
      pushEntry(joined, left.counter >= right.counter ? left : right);
      i++;
      j++;
    }
  }
  while (i < a.length) pushEntry(joined, a[i++] as Dot);
  while (j < b.length) pushEntry(joined, b[j++] as Dot);
  return joined;
}

/** Appends an entry. A compacted entry replaces the entries that it covers. */
function pushEntry(clock: Dot[], entry: Dot): void {
  if (isClosed(entry)) while (clock.at(-1)?.replica === entry.replica) clock.pop();
  clock.push(entry);
}

/** Returns a clock that also covers `dot`, and therefore all earlier writes by its actor. */
export function withDot(clock: VectorClock, dot: Dot): VectorClock {
  const next: Dot[] = [];
  let placed = false;
  for (const entry of clock) {
    const order = placed ? -1 : compareActors(entry, dot);
    if (order === 0) {
      next.push(entry.counter >= dot.counter ? entry : dot);
      placed = true;
    } else {
      if (order > 0) {
        if (isClosed(entry) && entry.replica === dot.replica) return clock;
        next.push(dot);
        placed = true;
      }
      next.push(entry);
    }
  }
  if (!placed) next.push(dot);
  return next;
}

/** Returns the entry of `replica` that has the greatest epoch. */
export function latestOf(clock: VectorClock, replica: ReplicaId): Dot | undefined {
  let latest: Dot | undefined;
  // A replica's entries are sorted by epoch, so the last match is the greatest.
  for (const entry of clock) if (entry.replica === replica) latest = entry;
  return latest;
}

export interface OwnReplica {
  readonly replica: ReplicaId;
  /**
   * The lowest epoch in which this replica may continue to write, or 0 for no limit. Lower epochs are unsafe: the replica may have
   * made writes in those epochs, sent the writes to its peers, and then lost them in a crash.
   */
  readonly epochFloor: number;
  /** The lowest durable epoch in which this replica may continue to write. Without it, the replica uses no durable epochs. */
  readonly durableFloor?: number | undefined;
  /** Forces a new epoch even if the last one could be reused. This is always safe. */
  readonly opensEpoch?: boolean;
  /** Returns an unused epoch from the range that the store has reserved on disk. It may ignore the wish for a durable one. */
  nextEpoch(prefersDurable?: boolean): number;
}

/**
 * The multiples of this number are *durable epochs*. A replica sends a write of such an epoch only after it has synced that write, so a
 * crash doesn't end the epoch. Only crowded keys use them, because the write waits for two fsyncs in a row.
 */
export const durableEpochStep = 32;
/** This is above the length at which compaction starts, and far below the length at which a key rejects writes. */
const crowdedEntries = 32;
/** Compaction leaves a replica with a closed entry and its newest one. */
const compactedEntries = 2;

function isCrowded(clock: VectorClock, replica: ReplicaId): boolean {
  return clock.length >= crowdedEntries && countOf(clock, replica) > compactedEntries;
}

function countOf(clock: VectorClock, replica: ReplicaId): number {
  return clock.filter((entry) => entry.replica === replica).length;
}

function isDurable({ epoch }: Actor, { durableFloor }: Pick<OwnReplica, 'durableFloor'>): boolean {
  return epoch % durableEpochStep === 0 && durableFloor !== undefined && epoch >= durableFloor;
}

export function endsInDurableEpoch(clock: VectorClock, own: OwnReplica): boolean {
  const mine = latestOf(clock, own.replica);
  return mine !== undefined && isDurable(mine, own);
}

/**
 * Returns the identity for a write over a tombstone that may have been collected. A crash can undo that removal together with a later
 * write, which other replicas have seen, so the tombstone's epoch must not survive a crash.
 */
export function withoutDurableEpochs(identity: OwnReplica): OwnReplica {
  const { replica, epochFloor } = identity;
  return { replica, epochFloor, nextEpoch: () => identity.nextEpoch() };
}

/**
 * Wraps `identity` so that `nextEpoch` always returns the same epoch. `Replica.prepare` guarantees only one available epoch, but a write
 * may ask for several if it is evaluated twice or contains several updates.
 */
export function withOneEpoch(identity: OwnReplica, epoch?: number): OwnReplica {
  const { replica, epochFloor, durableFloor } = identity;
  let taken = epoch;
  return {
    replica,
    epochFloor,
    durableFloor,
    nextEpoch: (prefersDurable) => {
      taken ??= identity.nextEpoch(prefersDurable);
      return taken;
    },
  };
}

/**
 * Returns true if this replica's next write could reuse a dot. The risk exists if `incoming` covers writes
 * that this replica made and then lost. Writes in epochs that the replica never uses again don't matter.
 */
export function couldReuseDot(
  local: VectorClock | undefined,
  incoming: VectorClock,
  own: Pick<OwnReplica, 'replica' | 'epochFloor' | 'durableFloor'>,
): boolean {
  // Fast path: this runs for every incoming record, and a replica rarely loses its own writes.
  if (!provesAmnesia(local, incoming, own.replica)) return false;
  const theirs = latestOf(incoming, own.replica) as Dot;
  return theirs.epoch >= own.epochFloor || isDurable(theirs, own);
}

/**
 * Returns true if `incoming` proves that this replica has lost data. `incoming` is the clock of a record or a
 * context. The proof is a write by this replica that `incoming` covers but the local clock doesn't.
 */
export function provesAmnesia(
  local: VectorClock | undefined,
  incoming: VectorClock,
  replica: ReplicaId,
): boolean {
  const theirs = latestOf(incoming, replica);
  if (theirs === undefined) return false;
  const mine = local === undefined ? undefined : latestOf(local, replica);
  if (mine === undefined) return true;
  return theirs.epoch > mine.epoch || (theirs.epoch === mine.epoch && theirs.counter > mine.counter);
}

/**
 * Returns the actor for a write that this replica coordinates. Starts a new epoch unless the replica is certain that it hasn't lost
 * any of its own writes to the key. A key also leaves its durable epoch once compaction has shortened its clock.
 */
export function coordinatingActor(
  local: VectorClock | undefined,
  context: VectorClock,
  own: OwnReplica,
): Actor {
  const mine = local === undefined ? undefined : latestOf(local, own.replica);
  const prefersDurable = local !== undefined && isCrowded(local, own.replica);
  const isOpen =
    mine !== undefined &&
    !isClosed(mine) &&
    (isDurable(mine, own) ? prefersDurable : mine.epoch >= own.epochFloor);
  if (!isOpen || own.opensEpoch === true || provesAmnesia(local, context, own.replica)) {
    if (prefersDurable) return { replica: own.replica, epoch: own.nextEpoch(true) };
    return { replica: own.replica, epoch: own.nextEpoch() };
  }
  return mine;
}

/** The default limit on clock skew. A node ignores a peer's time if it is more than this far ahead of the local clock. */
export const aheadMicrosMax = 10_000_000;

/**
 * The maximum timestamp, in the year 2112. Timestamps are clamped to it, so that a forged context can't give a record a timestamp
 * that is too large for a context token.
 */
export const timeMicrosMax: number = 2 ** 52;

export class HybridClock {
  readonly #wallMicros: () => number;
  readonly #aheadMax: number;
  #last: number;
  #fence = 0;

  /**
   * A node passes the cluster's time as its wall clock. `startAt` keeps timestamps from repeating if the wall clock moves back during a
   * restart. See `resumedMicros`.
   */
  constructor(wallMicros: () => number, startAt: number, aheadMax: number = aheadMicrosMax) {
    this.#wallMicros = wallMicros;
    this.#last = startAt;
    this.#aheadMax = aheadMax;
  }

  /** The latest time issued or adopted. The persisted watermark must stay ahead of it. */
  get last(): number {
    return this.#last;
  }

  /** The current time, used to compare this clock with a peer's. Reading it doesn't issue a timestamp. */
  get now(): number {
    return Math.max(this.#wallMicros(), this.#last);
  }

  /** True if this clock is too far ahead of the wall clock for peers to adopt it, because the wall clock has moved back. */
  get isFarAhead(): boolean {
    return this.#last - this.#wallMicros() > this.#aheadMax;
  }

  /**
   * Issues a timestamp later than `after` and at most `timeMicrosMax`. Timestamps are monotonic, unless `after` is too far ahead
   * for the clock to adopt.
   */
  tick(after: number): number {
    // If `after` is too far in the future, still return a later timestamp so that this write wins, but don't advance the clock.
    const own = Math.max(this.#wallMicros(), this.#last + 1);
    if (after < own) {
      this.#last = own;
      return own;
    }
    const later = Math.min(after + 1, timeMicrosMax);
    if (after - this.#wallMicros() <= this.#aheadMax) this.#last = later;
    return later;
  }

  /** The latest start deadline that is known to have passed somewhere in the cluster, or 0. See `start-window.ts`. */
  get fence(): number {
    return this.#fence;
  }

  /** The fence rises even if it is too far ahead for the clock to adopt, because this node's clocks may have stopped for hours. */
  raiseFence(micros: number): void {
    if (micros <= this.#fence) return;
    this.#fence = micros;
    this.observe(micros);
  }

  /** Adopts a peer's time, or returns false if it is too far ahead. */
  observe(peerMicros: number, aheadMax: number = this.#aheadMax): boolean {
    if (peerMicros - this.#wallMicros() > aheadMax) return false;
    if (peerMicros > this.#last) this.#last = peerMicros;
    return true;
  }
}
