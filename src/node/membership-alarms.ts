/** Membership problems that need an operator's attention. `kindred status` shows them. */

import { clusterRecoveryAdvice } from '../core/cluster-map/recovery-advice.ts';
import type { NodeParts } from './wiring/wiring.ts';

export function membershipAlarms({ layout, peers, store }: NodeParts): readonly string[] {
  const advice = clusterRecoveryAdvice(layout.map, (node) =>
    node === layout.self.id ? store.identity.replicaId : peers.link(node).peer?.replicaId,
  );
  return advice === undefined ? peers.alarms : [...peers.alarms, advice];
}
