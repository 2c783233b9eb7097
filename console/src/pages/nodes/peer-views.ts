/** Combines what the members report about each other. */

import { durationMs } from '@bufbuild/protobuf/wkt';
import type { MemberHealth } from '../../gen/kindred/v1/diagnostic_pb.ts';

export interface NodeTotals {
  /** The hints that other members hold for the node. */
  hintsWaiting: number;
  /** The time since the node's latest anti-entropy exchange with any peer, whichever side reported it. */
  lastSyncMs: number | undefined;
}

export function totalsOf(members: readonly MemberHealth[]): ReadonlyMap<string, NodeTotals> {
  const totals = new Map<string, NodeTotals>(
    members.map(({ nodeId }) => [nodeId, { hintsWaiting: 0, lastSyncMs: undefined }]),
  );
  for (const { nodeId, peers } of members) {
    for (const { nodeId: peerId, hints, lastSyncAgo } of peers) {
      const peer = totals.get(peerId);
      if (peer !== undefined) peer.hintsWaiting += Number(hints);
      for (const side of [peer, totals.get(nodeId)]) {
        if (side === undefined || lastSyncAgo === undefined) continue;
        side.lastSyncMs = Math.min(side.lastSyncMs ?? Infinity, durationMs(lastSyncAgo));
      }
    }
  }
  return totals;
}

export function phiText(phi: number): string {
  return phi < 100 ? phi.toFixed(1) : '99+';
}
