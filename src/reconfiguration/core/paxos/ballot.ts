/**
 * Generates unique Paxos ballots. From most to least significant, a ballot consists of a round counter, part of the proposer's
 * replica ID, and the node's index among the members. The index distinguishes nodes. The replica ID keeps a node whose disk was
 * replaced from reusing a ballot that it has forgotten.
 */

import { assert } from '../../../core/assert.ts';
import type { NodeId } from '../../../core/identity.ts';
import { memberCountMax } from '../../../core/layout/layout.ts';

/** How many member indexes a ballot can encode. It's twice the member limit, to fit both joining and leaving nodes. */
const places = 2 * memberCountMax;
const stores = 2 ** 16;
const ballotsPerRound = places * stores;

export interface Proposer {
  readonly node: NodeId;
  /** The replica ID of the proposer's store. */
  readonly store: number;
}

/** Returns a ballot for this proposer whose round is one higher than the round of `greatest`. `members` must be sorted by ID. */
export function ballotAbove(
  greatest: number,
  { node, store }: Proposer,
  members: readonly { readonly id: NodeId }[],
): number {
  const place = members.findIndex(({ id }) => id === node);
  assert(place >= 0 && place < places, 'only members can propose a map');
  const round = Math.floor(greatest / ballotsPerRound) + 1;
  const ballot = round * ballotsPerRound + (store % stores) * places + place;
  assert(Number.isSafeInteger(ballot), 'exceeded the limit of 67 million rounds for one map');
  return ballot;
}
