/**
 * Records each store's settled epoch as of the end of the last membership change.
 *
 * A member may accept a write at ANY for a key that it doesn't replicate. It assigns a dot from its own store
 * and keeps the write as a hint. Before any replica has seen the write, a client can use the write's context
 * to delete the value through another node. The resulting tombstone must never be garbage-collected, because
 * the hint could still arrive.
 *
 * Once a change moves a key away from a replica, that replica's ordinary writes look just like such hinted writes. To tell the two
 * apart, each member ends a change by reporting its settled epoch: the newest epoch with no writes left in hints.
 */

import type { Actor } from '../causality/clocks.ts';
import { epochPlace, storeOf } from '../identity.ts';

export interface SettledStore {
  /** The replica ID that the store was created with. */
  readonly store: number;
  /** No write from this epoch or an earlier one is waiting in a hint. See `epochPlace`. */
  readonly newest: number;
}

/** Returns true if none of the actor's writes can still be waiting in its store as an undelivered hint. */
export function isSettled(settled: readonly SettledStore[] | undefined, actor: Actor): boolean {
  const known = settled?.find(({ store }) => storeOf(store) === storeOf(actor.replica));
  return known !== undefined && epochPlace(known.store, actor) <= known.newest;
}

/** Merges the members' reports into the previous list and drops lost stores. */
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
