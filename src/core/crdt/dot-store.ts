/**
 * A set of entries, each identified by the dot of its write (Almeida, Shoker and Baquero, "Delta state replicated data types",
 * 2018). If a replica has seen a dot but no longer has its entry, the entry was removed. Removals therefore need no metadata
 * besides the record's vector clock.
 */

import { compareDots, covers, type Dot } from '../causality/clocks.ts';
import type { Clocks, HasSeen } from './data-type.ts';
import { mergeSorted } from './merge-sorted.ts';

/** Sorted by dot. */
export type DotStore<Entry extends Dot = Dot> = readonly Entry[];

export const noDots: readonly never[] = [];

/**
 * Merges two dot stores. An entry survives if both stores have it. It also survives if one store has it and
 * the other store hasn't seen its dot. If entries hold values, pass `isPreferred` to choose between two
 * values that share a reused dot (see causality/record.ts).
 */
export function mergeDots<Entry extends Dot>(
  a: DotStore<Entry>,
  b: DotStore<Entry>,
  clocks: Clocks,
  isPreferred?: (entry: Entry, other: Entry) => boolean,
): DotStore<Entry> {
  return mergeSorted(a, b, compareDots, (x, y) => {
    if (x !== undefined && y !== undefined) return isPreferred?.(y, x) ? y : x;
    if (x !== undefined) return covers(clocks.b, x) ? undefined : x;
    return covers(clocks.a, y as Entry) ? undefined : y;
  });
}

export function withoutSeen<Entry extends Dot>(dots: DotStore<Entry>, hasSeen: HasSeen): DotStore<Entry> {
  const kept = dots.filter((entry) => !hasSeen(entry));
  return kept.length === dots.length ? dots : kept;
}
