/**
 * The contract of all CRDTs (Shapiro, Preguica, Baquero and Zawirski, "Conflict-free replicated data types", 2011). Replicas
 * exchange whole states, each with the vector clock of its replica.
 *
 * L1: `merge` is commutative, associative and idempotent.
 * L2: States only grow. Merging a state with one of its descendants yields the descendant.
 * L3: Replicas that have seen the same changes have the same state and the same encoding.
 *
 * If nothing changes, every function returns its argument, so callers can compare by identity.
 */

import type { Dot, VectorClock } from '../causality/clocks.ts';
import type { StateReader, StateWriter } from './state-codec.ts';

/** The clocks of the two replicas whose states are merged. */
export interface Clocks {
  readonly a: VectorClock;
  readonly b: VectorClock;
}

/** Describes the write that a CRDT change is part of. */
export interface Write {
  /** The write's dot. The coordinating replica has seen every dot in the state that the write is applied to. */
  readonly dot: Dot;
  /** The hybrid clock time in microseconds since 1970. It's later than every change that the replica has seen. */
  readonly writtenAt: number;
  /** Returns true if the client has seen a dot. Removals affect only dots that the client has seen. */
  readonly hasSeen: HasSeen;
  /** The count at which a new counter row starts (see removed-counters.ts). Defaults to 0. */
  readonly rowStart?: bigint;
  /** True if no write is ever concurrent with this one, as in a linearizable bucket. */
  readonly isSerial?: boolean;
}

export type HasSeen = (dot: Dot) => boolean;

export interface DataType<State, Change, Value> {
  readonly empty: State;
  /**
   * True if a field of this type keeps its state after removal, because other replicas may still be incrementing the field. Such a
   * removal is all or nothing: it has no effect if the field has changes that the removing client hasn't seen.
   */
  readonly keepsRemoved: boolean;
  merge(a: State, b: State, clocks: Clocks): State;
  change(state: State, change: Change, write: Write): State;
  /** Removes the entries that the client had seen when it requested the removal. */
  clear(state: State, hasSeen: HasSeen): State;
  valueOf(state: State): Value;
  /** Returns the number of members in the state, or 0 for a type without members. */
  sizeOf(state: State): number;
  encode(state: State, writer: StateWriter): void;
  /** Throws MalformedError if the encoding is invalid. */
  decode(reader: StateReader): State;
}
