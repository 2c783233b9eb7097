/**
 * Builds the map that recovers a cluster after most of its voters are permanently lost. The map names new voters among the
 * survivors and declares the other stores lost. It moves no data. Recovery is safe for these reasons:
 * - The lost voters may have chosen maps that no survivor has seen. The recovered map has a higher version, so a lost node that
 *   returns adopts it and learns that its store is lost.
 * - The recovered map's version is derived from the map that the recovery starts from. A survivor votes only if that starting map
 *   is still its current map. Recovery therefore never undoes a map that a survivor adopted before voting.
 * - Two operators may declare different nodes lost. Every survivor must agree, and votes are durable. Two recoveries therefore
 *   can't choose different maps with the same version, as long as one survivor takes part in both and keeps its disk.
 * - The voters may turn out to be alive, and the recovery may never finish. An unfinished recovery doesn't block the next ordinary
 *   map, or a later recovery from that map, because each of them uses a different version.
 */

import type { ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import type { NodeId } from '../../core/identity.ts';
import { followedBy, type LostMembers, lostWith, type MapDraft, withoutField } from './change-steps.ts';

/** An upper bound on the number of maps between two recoveries. */
const mapsMax = 1_000_000;

/**
 * Returns the map version to use for a recovery that starts from version `number`. Recoveries that start from consecutive maps
 * never get the same version.
 */
export function recoveredNumber(number: number): number {
  return (Math.floor(number / mapsMax) + (number % mapsMax) + 1) * mapsMax;
}

/** Any change in progress continues without the lost members. */
export function recoveredMap(
  map: ClusterMap,
  lost: LostMembers & {
    /** The survivors whose voting store for linearizable keys was lost. Any data that only those stores held is abandoned. */
    readonly forgetful?: readonly NodeId[];
  },
): MapDraft {
  const { change, voters } = map;
  const next = followedBy(map, {
    change: change && { ...change, ...withoutField([...(change.without ?? []), ...lost.nodes]) },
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
 * Detects a split cluster, in which each side has declared the other side lost. `own` is this node's map, and `other` is a map
 * received from a peer. After a split, the two sides continue independently, because a side that adopted the other's map would lose
 * all its data.
 */
export function isFromOtherSideOfSplit(
  other: Pick<ClusterMap, 'lost'>,
  own: Pick<ClusterMap, 'lost'>,
  store: number,
): boolean {
  // Stores are never removed from `lost`, so a map that lacks one of the entries in `own.lost` can't descend from `own`.
  return other.lost.includes(store) && own.lost.some((lost) => !other.lost.includes(lost));
}
