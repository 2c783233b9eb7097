/**
 * Evens out the shards' preferred leaders (core/layout/even-leaders.ts) unless a member runs release 0.5.0. That release prefers the
 * first replica in ring order, so two replicas could hand a partition's leadership back to each other every minute.
 */

import type { NodeContext } from '../context/node-context.ts';
import type { PeerReleases } from '../membership/peer-releases.ts';

export interface EvenLeadersDependencies extends Pick<NodeContext, 'layout' | 'background'> {
  readonly peerReleases: Pick<PeerReleases, 'lastKnownOf'>;
}

export function evenOutLeaders({ layout, background, peerReleases }: EvenLeadersDependencies): void {
  // A member that was never seen doesn't count, so that a new cluster's leaders don't move once all members have started.
  const prefersRingOrder = ({ id }: { readonly id: string }): boolean =>
    /^0\.[0-5]\./.test(peerReleases.lastKnownOf(id) ?? '');
  const decide = (): void =>
    layout.evenOutLeaders(layout.machines.size > 0 && !layout.others.some(prefersRingOrder));
  decide();
  background.onMeasurement(decide);
}
