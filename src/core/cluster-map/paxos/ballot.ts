/**
 * Ballots of Paxos. Two proposers never use the same one, and one proposer uses each only once.
 *
 * From its high to its low digits a ballot has a round, a part of the id of the proposer's data store, and the place of its node among the
 * members. The place tells nodes apart. The store tells a node with a new disk from the same node before, whose ballots are forgotten.
 */

import { assert } from '../../assert.ts';
import type { NodeId } from '../../identity.ts';
import { memberCountMax } from '../../layout/layout.ts';

/** Twice as many, because during a change both joining and leaving nodes are members. */
const places = 2 * memberCountMax;
const stores = 2 ** 16;
const ballotsPerRound = places * stores;

export interface Proposer {
  readonly node: NodeId;
  /** The replica id of its store. */
  readonly store: number;
}

/** The proposer's smallest ballot in the first round in which no ballot is known. `members`: sorted by id. */
export function ballotAbove(
  greatest: number,
  { node, store }: Proposer,
  members: readonly { readonly id: NodeId }[],
): number {
  const place = members.findIndex(({ id }) => id === node);
  assert(place >= 0 && place < places, 'only members propose');
  const round = Math.floor(greatest / ballotsPerRound) + 1;
  const ballot = round * ballotsPerRound + (store % stores) * places + place;
  assert(Number.isSafeInteger(ballot), 'there are 67 million rounds for each map');
  return ballot;
}
