/**
 * The map with which a cluster goes on after most of its deciders were lost for good. All survivors decide it: the members that nobody
 * declared lost. It names new deciders among them, and declares the stores of the others lost. It moves no data.
 *
 * - The lost deciders may have decided maps of which no survivor has heard. The number of the recovered map is greater than theirs, so a lost
 *   node that comes back follows it, and finds out that its store is lost.
 * - The number follows from the map that the recovery starts from, and a survivor votes on it only while it serves by that map. So the
 *   recovered map undoes nothing that a survivor has followed before its vote.
 * - Two operators may take different nodes for lost. Every survivor has to agree, and remembers its votes on each number. So no two maps get
 *   one number as long as one node survives for both operators, and keeps its disk.
 * - The deciders may live after all, and the recovery may never be completed. Votes on the next ordinary map are votes on another number, so
 *   they do not wait for it. From that map on, a recovery has another number, too.
 */

import type { NodeId } from '../identity.ts';
import { followedBy, lostWith, type MapDraft, withoutThese } from './change-steps.ts';
import type { ClusterMap } from './cluster-map.ts';

/** More maps than anybody makes between two recoveries. */
const mapsMax = 1_000_000;

/** The number of the map that recovers a cluster from the map with this number. The next ordinary map leads to another one. */
export function recoveredNumber(number: number): number {
  return (Math.floor(number / mapsMax) + (number % mapsMax) + 1) * mapsMax;
}

/** A change that is under way goes on without the lost members. */
export function recoveredMap(
  map: ClusterMap,
  lost: {
    readonly nodes: readonly NodeId[];
    readonly stores: readonly number[];
    /** Survivors that have other stores than those that vote on linearizable keys. What only these held is given up. */
    readonly forgetful?: readonly NodeId[];
  },
): MapDraft {
  const { change, voters } = map;
  const next = followedBy(map, {
    change: change && { ...change, ...withoutThese([...(change.without ?? []), ...lost.nodes]) },
    lost: lostWith(map, lost.stores),
    ...(voters && {
      voters: voters.map((voter) =>
        lost.forgetful?.includes(voter.node) ? { ...voter, isGivenUp: true as const } : voter,
      ),
    }),
  });
  return { ...next, number: recoveredNumber(map.number) };
}

/**
 * Whether `other` comes from members that `own` declares lost and that have in turn declared this store lost. Each part of such a
 * cluster continues alone, because following the other would throw away everything that this part has.
 */
export function isOfLostPart(
  other: Pick<ClusterMap, 'lost'>,
  own: Pick<ClusterMap, 'lost'>,
  store: number,
): boolean {
  // Stores are never removed from the list, so every later map of this part contains them.
  return other.lost.includes(store) && own.lost.some((lost) => !other.lost.includes(lost));
}
