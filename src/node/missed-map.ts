/** Handles a rejected caller that has a newer cluster map than this node. This happens after this node loses its disk. */

import { decodeAddress, type MemberAddress } from '../core/cluster-map/member-address.ts';
import type { NodeId } from '../core/identity.ts';
import type { Hello } from '../gen/kindred/peer/v1/peer.ts';
import type { DataStore } from '../storage/data-store.ts';
import { EngineError } from '../storage/engine.ts';
import type { Foundation } from './foundation.ts';

export type LearnFrom = (node: NodeId, address?: MemberAddress) => Promise<void> | undefined;

/**
 * Fetches the newer map from the caller or a known member. If that fails, the node stops and tells the operator to use `--join`.
 */
export async function followMissedMap(
  { log, layout }: Foundation,
  { identity }: DataStore,
  caller: Hello,
  learnFrom: LearnFrom,
): Promise<void> {
  if (caller.clusterId !== layout.map.clusterId || caller.mapNumber <= layout.newest) return;
  // A node that knows of no other members stops immediately. Otherwise, it would acknowledge writes without replicating them.
  if (layout.others.length > 0) {
    const address = decodeAddress(caller.address);
    const learning = layout.others.map(({ id }) => learnFrom(id));
    if (address !== undefined) learning.push(learnFrom(caller.nodeId as NodeId, address));
    await Promise.all(learning);
    // If the fetch failed, the next handshake triggers another attempt. But a caller on release 0.2.0 doesn't announce its address,
    // so an empty node would retry forever if all the members that it knows are gone. Stop the node in that case.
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
