/** GetClusterHealth: chooses the members to ask, and asks them concurrently. */

import { status } from '@grpc/grpc-js';
import { grouped, invalid } from '../core/failure.ts';
import type { NodeId } from '../core/identity.ts';
import {
  type GetClusterHealthRequest,
  type GetClusterHealthResponse,
  MemberHealth,
  type PeerView,
} from '../gen/kindred/v1/diagnostic.ts';
import { NodeState } from '../gen/kindred/v1/topology.ts';

export interface HealthSource {
  memberIds(): readonly NodeId[];
  /** Returns a member's health, including its view of `asked.nodeIds`. A member that doesn't respond in time yields an error entry. */
  of(member: NodeId, asked: GetClusterHealthRequest, timeoutMs: number): Promise<MemberHealth>;
}

const membersMax = 256;
/** Complete reports grow with the square of the number of members, so reports on more members than this are abridged. */
const completeMembersMax = 100;
const peerAlarmsMax = 10;
const memberWaitMs = 1_000;
/** The share of a short deadline to spend waiting for members. The rest is left for the response to reach the client. */
const deadlineShare = 0.8;

/** `leftMs` is the time until the call's deadline. Throws OperationError if the request is invalid. */
export async function clusterHealth(
  self: NodeId,
  source: HealthSource,
  { nodeIds, ...included }: GetClusterHealthRequest,
  leftMs: number,
): Promise<GetClusterHealthResponse> {
  if (nodeIds.length > membersMax)
    throw invalid('node_ids', `must have at most ${membersMax} entries, got ${grouped(nodeIds.length)}`);
  const members = new Set<string>(source.memberIds());
  const chosen = nodeIds.length > 0 ? nodeIds : [self, ...[...members].sort()];
  const ids = [...new Set(chosen)].slice(0, membersMax).sort();
  const asked = ids.filter((id) => id === self || members.has(id));
  const timeoutMs = Math.max(1, Math.min(memberWaitMs, leftMs * deadlineShare));
  const entries = ids.map(async (id) =>
    asked.includes(id)
      ? await source.of(id as NodeId, { ...included, nodeIds: asked }, timeoutMs)
      : healthError(id, status.NOT_FOUND, 'the cluster has no member with this ID'),
  );
  return { nodeId: self, members: await Promise.all(entries) };
}

/** In a large cluster, keeps only the views of peers that need attention or synced last, and the first alarms about peers. */
export function abridged(health: MemberHealth): MemberHealth {
  if (health.peers.length < completeMembersMax) return health;
  const syncAgeOf = ({ lastSyncAgo: ago }: PeerView): number =>
    ago === undefined ? Number.POSITIVE_INFINITY : ago.seconds + ago.nanos / 1e9;
  const latest = health.peers.reduce((best, peer) => (syncAgeOf(peer) < syncAgeOf(best) ? peer : best));
  let peerAlarms = 0;
  return {
    ...health,
    peers: health.peers.filter(
      (peer) => peer.state !== NodeState.NODE_STATE_UP || peer.hints > 0 || peer === latest,
    ),
    alarms: health.alarms.filter(({ peerId }) => peerId === '' || ++peerAlarms <= peerAlarmsMax),
  };
}

export function healthError(nodeId: string, code: status, message: string): MemberHealth {
  return MemberHealth.create({ nodeId, error: { code, message } });
}
