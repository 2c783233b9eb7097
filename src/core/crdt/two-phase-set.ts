/** A 2P-Set. A removed member never comes back, even through a concurrent addition. */

import { mapKeyOf } from '../bytes.ts';
import type { Clocks, DataType, HasSeen, Write } from './data-type.ts';
import { type Members, mergeMembers, orSet, type SetChange, withMembers } from './or-set.ts';
import type { StateReader, StateWriter } from './state-codec.ts';

export interface TwoPhaseSet {
  readonly added: Members;
  /** The permanently removed members. Only removing the whole field clears them. */
  readonly removed: Members;
}

export const twoPhaseSet: DataType<TwoPhaseSet, SetChange, readonly Uint8Array[]> = {
  empty: { added: orSet.empty, removed: orSet.empty },
  keepsRemoved: false,

  merge(a: TwoPhaseSet, b: TwoPhaseSet, clocks: Clocks): TwoPhaseSet {
    return withParts(a, mergeMembers(a.added, b.added, clocks), mergeMembers(a.removed, b.removed, clocks));
  },

  change(set: TwoPhaseSet, { add, remove }: SetChange, { dot }: Write): TwoPhaseSet {
    return withParts(set, withMembers(set.added, add, dot), withMembers(set.removed, remove, dot));
  },

  clear(set: TwoPhaseSet, hasSeen: HasSeen): TwoPhaseSet {
    return withParts(set, orSet.clear(set.added, hasSeen), orSet.clear(set.removed, hasSeen));
  },

  valueOf({ added, removed }: TwoPhaseSet): readonly Uint8Array[] {
    const gone = new Set(removed.map(({ bytes }) => mapKeyOf(bytes)));
    return orSet.valueOf(added).filter((bytes) => !gone.has(mapKeyOf(bytes)));
  },

  sizeOf({ added, removed }: TwoPhaseSet): number {
    return added.length + removed.length;
  },

  encode({ added, removed }: TwoPhaseSet, writer: StateWriter): void {
    orSet.encode(added, writer);
    orSet.encode(removed, writer);
  },

  decode(reader: StateReader): TwoPhaseSet {
    return { added: orSet.decode(reader), removed: orSet.decode(reader) };
  },
};

function withParts(set: TwoPhaseSet, added: Members, removed: Members): TwoPhaseSet {
  return added === set.added && removed === set.removed ? set : { added, removed };
}
