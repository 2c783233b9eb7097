/**
 * Handles the case in which this node rejects a caller that has a newer cluster map. This happens after this node loses its disk.
 */

import type { NodeContext } from '../context/node-context.ts';
import { decodeAddress, type MemberAddress } from '../core/cluster-map/member-address.ts';
import type { NodeId } from '../core/identity.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import { EngineError } from '../storage/engine.ts';

export type LearnFrom = (node: NodeId, address?: MemberAddress) => Promise<void> | undefined;

/**
 * Fetches the newer map from the caller or a known member. If this node has no way to get the map, it stops and tells the operator
 * to use `--join`.
 */
export async function followMissedMap(
  { log, layout, store: { identity } }: NodeContext,
  caller: Hello,
  learnFrom: LearnFrom,
): Promise<void> {
  if (caller.clusterId !== layout.map.clusterId || caller.mapNumber <= layout.newest) return;
  // If this node knows of no other members, it skips the fetch and shuts down. If it kept running, it would acknowledge writes
  // without replicating them.
  if (layout.others.length > 0) {
    const address = decodeAddress(caller.address);
    const learning = layout.others.map(({ id }) => learnFrom(id));
    if (address !== undefined) learning.push(learnFrom(caller.nodeId as NodeId, address));
    await Promise.all(learning);
    // A failed fetch is normally retried on the next handshake. But a caller that runs release 0.2.0 doesn't advertise its address,
    // so this node can fetch from that caller only if it's a known member. If this node has no data and all the members that it
    // knows of are gone, the retries would never succeed, so shut down instead.
    const isStuck = address === undefined && !layout.isMember(caller.nodeId);
    if (!isStuck || layout.newest > 1 || identity.openedAtMark > 0) return;
  }
  const message =
    `${caller.nodeId} reports that the members of the cluster have changed, and this node cannot reach a current member: ` +
    'start it with --join and the address of a member';
  await identity
    .suspend(new EngineError('left-behind', message))
    .catch((error: unknown) => log.error({ error }, 'failed to shut down the store cleanly'));
}
