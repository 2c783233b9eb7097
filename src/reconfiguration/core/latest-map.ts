/** Decides whether the members' reports show that no newer cluster map has taken effect. */

import { type ClusterMap, membersOf, type VoterEntry } from '../../core/cluster-map/cluster-map.ts';
import { couldChooseMap, electorateOf, type Voter } from '../../core/cluster-map/voters.ts';
import { quorumOf } from '../../core/consistency-level.ts';
import type { NodeId } from '../../core/identity.ts';

/** See `ChangeProgress` in peer.proto. */
export interface MapReport {
  readonly number: number;
  readonly store: number;
  readonly isRebuilding?: boolean | undefined;
  readonly hasAcceptedMap?: boolean | undefined;
}

export type MapStanding =
  | { readonly kind: 'latest' }
  | { readonly kind: 'outdated'; readonly newerAt: NodeId }
  | { readonly kind: 'unconfirmed'; readonly reason: string };

/**
 * A map is the latest if no member has a newer one, or if the voters that have accepted no successor overlap every majority. With
 * `region`, a majority of that region's members is enough, although they may have missed a change in another region.
 */
export function standingOf(
  map: ClusterMap,
  reports: ReadonlyMap<NodeId, MapReport>,
  region?: string,
  founders: readonly VoterEntry[] = [],
): MapStanding {
  for (const [node, { number }] of reports)
    if (number > map.number) return { kind: 'outdated', newerAt: node };
  const members = membersOf(map);
  const problemOf = ({ node, store }: Voter): string | undefined => {
    const report = reports.get(node);
    if (report === undefined) return `${node} did not respond`;
    if (report.number === map.number && report.hasAcceptedMap === true)
      return `${node} has voted for a change whose outcome is unknown`;
    const remembers = store === report.store || report.isRebuilding !== true;
    return remembers
      ? undefined
      : `${node} started with new or restored data and has not synced with every member yet (start them all, and run "kindred repair")`;
  };
  const { voters } = electorateOf(map);
  const problems = voters.flatMap((voter) => problemOf(voter) ?? []);
  const isInDoubt = couldChooseMap({ map, founders }, (voter) => problemOf(voter) !== undefined);
  if (!isInDoubt || members.every(({ id }) => reports.has(id))) return { kind: 'latest' };
  const local = region === undefined ? [] : members.filter((member) => member.region === region);
  const synced = local.filter(({ id }) => reports.has(id) && reports.get(id)?.isRebuilding !== true);
  if (synced.length >= quorumOf(local.length)) return { kind: 'latest' };
  return { kind: 'unconfirmed', reason: problems.join(', and ') };
}
