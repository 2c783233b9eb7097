/**
 * How far the stores of the members had gone when the last change of owners ended.
 *
 * A member may take a write at ANY for a key that others own. It names the write by an epoch of its own store, and keeps it as a
 * hint. Perhaps nobody else has seen that write, and yet a client has deleted it through another node, by its context. So such a
 * deletion must never be forgotten.
 *
 * Owners name their own writes in the same way, and a member may own nothing after a change. That is why each member then says up
 * to which epoch none of its writes waits in a hint.
 */

import type { Actor } from '../causality/clocks.ts';
import { epochPlace, storeOf } from '../identity.ts';

export interface SettledStore {
  /** The replica id that the store was made with. */
  readonly store: number;
  /** The newest epoch of that store up to which no write waits in a hint. See `epochPlace`. */
  readonly newest: number;
}

/** Whether no write of this actor can still wait, unseen, in a hint of its store. */
export function isSettled(settled: readonly SettledStore[] | undefined, actor: Actor): boolean {
  const known = settled?.find(({ store }) => storeOf(store) === storeOf(actor.replica));
  return known !== undefined && epochPlace(known.store, actor) <= known.newest;
}

/** What is known after a change, from what was known before it and what the members have said since. */
export function settledAfter(
  before: readonly SettledStore[] | undefined,
  said: Iterable<SettledStore>,
  lost: readonly number[],
): readonly SettledStore[] {
  const newest = new Map(before?.map((each) => [each.store, each.newest]));
  for (const { store, newest: now } of said) newest.set(store, Math.max(now, newest.get(store) ?? 0));
  return [...newest]
    .filter(([store, epoch]) => epoch > 0 && !lost.includes(store))
    .map(([store, epoch]) => ({ store, newest: epoch }))
    .sort((a, b) => a.store - b.store);
}
