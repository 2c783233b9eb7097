/**
 * A stream is only as alive as its node's quorum. Clients take a stream's silence to mean that nothing has changed, but a node that
 * can't reach a quorum may not hear of changes. Such a node ends its streams, so that clients resume them on another node.
 */

import {
  type ConsistencyLevel,
  countIn,
  lackingGroup,
  quorumLevelOf,
  quorumOf,
  type RegionOf,
  type ResponseGroup,
  type Strength,
} from './consistency-level.ts';
import { type Failure, requireLevel } from './failure.ts';
import type { NodeId, PartitionId } from './identity.ts';

/** A peer counts as lost once it has been unreachable for this long, so that a brief interruption moves no streams. */
export const lostAfterMs = 3_000;
/** A peer that is only suspect has already been silent for seconds. This much of that silence counts toward `lostAfterMs`. */
export const countedSilenceMs = 1_500;
/** The streams that lose their quorum together end over this period, so that they don't all resume at once. */
export const spreadMs = 1_000;
/** How long a node without a quorum serves a new stream whose own level it can meet. */
export const toleratedMs = 5_000;

/** The keys that a stream reports on, and the level at which the client asked to read them. */
export interface StreamedKeys {
  readonly bucket: string;
  /** Undefined if the keys span all partitions. */
  readonly partition: PartitionId | undefined;
  readonly level: ConsistencyLevel;
}

export type StreamSubject = StreamedKeys | 'topology';

export interface LostQuorum {
  readonly failure: Failure;
  /**
   * True if the node can still meet the stream's own level, such as ONE. It can't tell whether it is cut off or its peers are down,
   * so it serves such a stream for `toleratedMs` at a time. The client then moves to a better node if there is one.
   */
  readonly isTolerated: boolean;
}

type IsReached = (node: NodeId) => boolean;

const advice = 'The stream could miss changes. Resume it on another node, or retry when enough nodes are up';

/** Returns `undefined` if every replica set has a quorum. A joint phase adds the new replica sets to `owners`. */
export function lostQuorumOfKeys(
  strength: Strength,
  owners: readonly (readonly NodeId[])[],
  regionOf: RegionOf,
  isReached: IsReached,
): LostQuorum | undefined {
  const { region } = strength;
  const sets = { owners, regionOf: region === undefined ? undefined : regionOf, region };
  const lackingAt = (level: Strength): ResponseGroup | undefined =>
    lackingGroup(requireLevel(level, sets, 'read').groups, isReached);
  const lacking = lackingAt(quorumLevelOf(strength));
  return (
    lacking && { failure: failureOf(lacking, isReached), isTolerated: lackingAt(strength) === undefined }
  );
}

/** Any node can report the topology, but one that reaches less than half of its region's members has the worse view. */
export function lostQuorumOfMembers(
  members: readonly NodeId[],
  isReached: IsReached,
): LostQuorum | undefined {
  const lacking = lackingGroup([{ nodes: members, responses: Math.ceil(members.length / 2) }], isReached);
  return lacking && { failure: failureOf(lacking, isReached), isTolerated: true };
}

/** Returns true if a peer lacks a majority of one of its replica sets, although this node reaches such a majority. */
export function isStranded(
  peer: NodeId,
  owners: readonly (readonly NodeId[])[],
  isReached: IsReached,
  isReachedByPeer: IsReached,
): boolean {
  const isMajority = (nodes: readonly NodeId[], has: IsReached): boolean =>
    nodes.filter(has).length >= quorumOf(nodes.length);
  return owners.some(
    (nodes) => nodes.includes(peer) && isMajority(nodes, isReached) && !isMajority(nodes, isReachedByPeer),
  );
}

function failureOf(lacking: ResponseGroup, isReached: IsReached): Failure {
  const { responses: required, region } = lacking;
  const alive = countIn(lacking, isReached);
  return { kind: 'not-enough-replicas', required, alive, region, advice, isStream: true };
}
