/** Determines what the permanent loss of each region would mean for the buckets and the cluster map. */

import type { Arrangement, ClusterMap, VoterEntry } from '../../core/cluster-map/cluster-map.ts';
import { chooseVoters } from '../../core/cluster-map/voters.ts';
import { quorumOf } from '../../core/consistency-level.ts';
import type { NodeId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import { regionsOf } from '../../core/layout/regions.ts';

/** The fields are documented under `RegionLoss` in cluster.proto. */
export interface RegionLoss {
  readonly region: string;
  readonly needsRecovery: boolean;
  readonly unaffectedBuckets: string[];
  readonly availableBuckets: string[];
  readonly durableBuckets: string[];
  readonly minorityBuckets: string[];
  readonly lostBuckets: string[];
}

/**
 * Returns the effect of losing each region, or an empty list if there are no regions. For map 1, `voters` is
 * empty and every member counts as a voter.
 */
export function regionLosses({ members, buckets }: Arrangement, voters: readonly VoterEntry[]): RegionLoss[] {
  const voting = members.filter(({ id }) => voters.length === 0 || voters.some(({ node }) => node === id));
  return regionsOf(members).map((region) => {
    const named = (fate: Fate): string[] =>
      buckets.filter((bucket) => fateOf(bucket, region) === fate).map(({ name }) => name);
    return {
      region,
      needsRecovery: voting.filter((member) => member.region !== region).length < quorumOf(voting.length),
      unaffectedBuckets: named('unaffected'),
      availableBuckets: named('available'),
      durableBuckets: named('durable'),
      minorityBuckets: named('minority'),
      lostBuckets: named('lost'),
    };
  });
}

type Fate = 'unaffected' | 'available' | 'durable' | 'minority' | 'lost';

function fateOf({ replication, copies }: Bucket, region: string): Fate {
  const lost = copies?.[region] ?? 0;
  if (lost === 0) return 'unaffected';
  if (lost === replication) return 'lost';
  if (lost >= quorumOf(replication)) return 'minority';
  return replication - lost >= quorumOf(replication) ? 'available' : 'durable';
}

/**
 * Returns the regions that would lose their last member if the nodes in `lost` were declared lost. Only
 * regions that store data count.
 */
export function regionsGivenUp({ present, change }: ClusterMap, lost: readonly NodeId[]): readonly string[] {
  const gone = [...(change?.without ?? []), ...lost];
  return regionsOf(present.members.filter(({ id }) => lost.includes(id))).filter(
    (region) =>
      present.buckets.some(({ copies }) => copies?.[region] !== undefined) &&
      present.members.every((member) => member.region !== region || gone.includes(member.id)),
  );
}

/**
 * Returns the effect of losing each region after the cluster has changed to `next`. It assumes that all
 * members are up when the new voters are chosen.
 */
export function plannedLosses({ deciders: before }: ClusterMap, next: Arrangement): RegionLoss[] {
  const storeOf = (id: NodeId): number => before.find(({ node }) => node === id)?.store ?? 1;
  return regionLosses(next, chooseVoters({ members: next.members, before, storeOf, lost: [] }));
}
