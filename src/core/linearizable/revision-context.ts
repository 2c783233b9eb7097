/**
 * Shows revisions of linearizable keys in the form that other keys have, as the dots of one writer. So clients use the same
 * contexts for all keys, and tools show all keys alike.
 */

import { type Actor, type Dot, emptyClock, type VectorClock } from '../causality/clocks.ts';
import type { CausalContext } from '../causality/record.ts';
import { revisionReplica } from '../identity.ts';

export const linearizableWriter: Actor = { replica: revisionReplica, epoch: 1 };

/** `undefined` for a key that was never written. */
export function dotOfRevision(revision: number): Dot | undefined {
  const { replica, epoch } = linearizableWriter;
  return revision === 0 ? undefined : { replica, epoch, counter: revision };
}

export function clockOfRevision(revision: number): VectorClock {
  const dot = dotOfRevision(revision);
  return dot === undefined ? emptyClock : [dot];
}

/** "I have seen the key in this revision." */
export function contextOfRevision(revision: number): CausalContext {
  return { clock: clockOfRevision(revision), dots: [], writtenAt: 0 };
}

/**
 * -1 for a context that no linearizable key can have given. It comes from an earlier bucket with the same name that was of
 * another kind.
 */
export function revisionOfContext({ clock, dots }: CausalContext): number {
  const [first, ...others] = [...clock, ...dots];
  if (first === undefined) return 0;
  const isOwn = first.replica === linearizableWriter.replica && first.epoch === linearizableWriter.epoch;
  return isOwn && others.length === 0 ? first.counter : -1;
}
