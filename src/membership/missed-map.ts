/** Handles the case in which this node rejects a caller that has a newer cluster map. */

import type { NodeContext } from '../context/node-context.ts';
import { decodeAddress, type MemberAddress } from '../core/cluster-map/member-address.ts';
import { areForeign } from '../core/cluster-uid.ts';
import type { NodeId } from '../core/identity.ts';
import { isOneMachine } from '../core/layout/machines.ts';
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
  const isForeign = areForeign(identity.foundingRecord, caller);
  // A machine that lists only itself had no member to ask before it founded its cluster, so the caller's may be the real one.
  if (isForeign && !isOneMachine(layout.members)) return;
  if (!isForeign && layout.others.length > 0) {
    const address = decodeAddress(caller.address);
    const learning = layout.others.map(({ id }) => learnFrom(id));
    if (address !== undefined) learning.push(learnFrom(caller.nodeId as NodeId, address));
    // A failed fetch is retried on the next handshake.
    await Promise.all(learning);
    return;
  }
  const message =
    `${caller.nodeId} reports that the members of the cluster have changed, and this node cannot reach a current member: ` +
    'start it with --join and the address of a member' +
    (isForeign
      ? `, on an empty data directory. If ${caller.nodeId} is left over from a lost cluster, stop it instead`
      : '');
  await identity
    .suspend(new EngineError('left-behind', message))
    .catch((error: unknown) => log.error({ error }, 'failed to shut down the store cleanly'));
}
