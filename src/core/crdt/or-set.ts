/**
 * An OR-Set, whose members can be added and removed repeatedly. A removal deletes only the dots that it has seen, so an addition
 * wins over a concurrent removal.
 */

import { compareBytes } from '../bytes.ts';
import type { Dot } from '../causality/clocks.ts';
import { findSorted } from '../sorted-search.ts';
import type { Clocks, DataType, HasSeen, Write } from './data-type.ts';
import { type DotStore, mergeDots, noDots, withoutSeen } from './dot-store.ts';
import { mergeSorted } from './merge-sorted.ts';
import type { StateReader, StateWriter } from './state-codec.ts';

export interface Member {
  readonly bytes: Uint8Array;
  /** The dots of the writes that added the member. Never empty. A removal deletes only the dots that the client has seen. */
  readonly dots: DotStore;
}

/** Sorted by bytes. */
export type Members = readonly Member[];

export interface SetChange {
  readonly add: readonly Uint8Array[];
  readonly remove: readonly Uint8Array[];
}

export const orSet: DataType<Members, SetChange, readonly Uint8Array[]> = {
  empty: [],
  keepsRemoved: false,

  merge: mergeMembers,

  /** If one change both removes and adds a member, the member exists afterward. */
  change(members: Members, { add, remove }: SetChange, { dot, hasSeen }: Write): Members {
    // A removal may name any number of members, so collect only those that the set has.
    const removed = new Set<Member | undefined>();
    for (const bytes of remove) removed.add(findSorted(members, { bytes }, compareMembers));
    const rest = removed.size === 0 ? members : withoutSeenDots(members, (one) => removed.has(one), hasSeen);
    return withMembers(rest, add, dot);
  },

  clear(members: Members, hasSeen: HasSeen): Members {
    return withoutSeenDots(members, () => true, hasSeen);
  },

  valueOf(members: Members): readonly Uint8Array[] {
    return members.map(({ bytes }) => bytes);
  },

  sizeOf(members: Members): number {
    return members.length;
  },

  encode(members: Members, writer: StateWriter): void {
    writer.varint(members.length);
    for (const { bytes, dots } of members) {
      writer.bytes(bytes);
      writer.varint(dots.length);
      for (const dot of dots) writer.dot(dot);
    }
  },

  decode(reader: StateReader): Members {
    return reader.list(compareMembers, () => {
      const bytes = reader.bytes();
      const dots = reader.dots((dot) => dot);
      if (dots.length === 0) throw reader.malformed('set member has no dots');
      return { bytes, dots };
    });
  },
};

export function mergeMembers(a: Members, b: Members, clocks: Clocks): Members {
  return mergeSorted(a, b, compareMembers, (x, y) => {
    const dots = mergeDots(x?.dots ?? noDots, y?.dots ?? noDots, clocks);
    return withDots((x ?? y) as Member, dots);
  });
}

/** Adds members. If a member already exists, the new dot replaces its old dots, because this write supersedes them. */
export function withMembers(members: Members, added: readonly Uint8Array[], dot: Dot): Members {
  if (added.length === 0) return members;
  const dots = [dot];
  const sorted = added.map((bytes) => ({ bytes, dots })).sort(compareMembers);
  const distinct = sorted.filter(
    (member, index) => index === 0 || compareMembers(sorted[index - 1] as Member, member) !== 0,
  );
  return mergeSorted(members, distinct, compareMembers, (member, again) => again ?? member);
}

function withoutSeenDots(
  members: Members,
  isConcerned: (member: Member) => boolean,
  hasSeen: HasSeen,
): Members {
  let isSame = true;
  const kept: Member[] = [];
  for (const member of members) {
    const rest = isConcerned(member) ? withDots(member, withoutSeen(member.dots, hasSeen)) : member;
    if (rest !== member) isSame = false;
    if (rest !== undefined) kept.push(rest);
  }
  return isSame ? members : kept;
}

function withDots(member: Member, dots: DotStore): Member | undefined {
  if (dots.length === 0) return undefined;
  return dots === member.dots ? member : { bytes: member.bytes, dots };
}

function compareMembers(a: Pick<Member, 'bytes'>, b: Pick<Member, 'bytes'>): number {
  return compareBytes(a.bytes, b.bytes);
}
