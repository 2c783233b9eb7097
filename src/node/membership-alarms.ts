/** Membership problems that need an operator's attention. */

import type { Alarm } from '../core/alarm.ts';
import { isAwaitingVote } from '../core/cluster-map/voting-stores.ts';
import { clusterRecoveryAdvice } from '../reconfiguration/core/recovery-advice.ts';
import type { NodeParts } from './wiring.ts';

export function membershipAlarms(parts: NodeParts): readonly Alarm[] {
  const { layout, peers, store } = parts;
  const alarms = [...peers.alarms];
  if (isAwaitingVote(layout.map, layout.self.id)) {
    const { reason, remedy } = voteAlarmCause(parts);
    alarms.push({
      summary: `this node's new store cannot vote on linearizable keys yet: ${reason}`,
      problem: "This node has a new or copied data directory, so it can't vote on linearizable keys yet.",
      remedy,
    });
  }
  const advice = clusterRecoveryAdvice(layout.map, (node) =>
    node === layout.self.id ? store.identity.replicaId : peers.link(node).peer?.replicaId,
  );
  if (advice !== undefined) {
    alarms.push({
      summary: advice,
      problem:
        "Too many voters have a new or copied data directory, so the cluster can't change its members or buckets.",
      remedy: `To continue with the data that the nodes have now, run "kindred cluster recover --confirm ${layout.map.clusterId}". Writes that existed only in the old directories are lost.`,
    });
  }
  return alarms;
}

function voteAlarmCause({ storeRebuild, storeCatchUp, layout }: NodeParts): {
  reason: string;
  remedy: string;
} {
  if (storeRebuild.isCopying) {
    return {
      reason: 'it is still copying them',
      remedy: "Wait for the node to finish copying the keys, and don't stop other nodes until then.",
    };
  }
  const { uncompared, isLevel: isInSync } = storeCatchUp;
  if (uncompared.length > 0) {
    const nodes = uncompared.join(', ');
    return {
      reason: `it must first complete anti-entropy with ${nodes}`,
      remedy: `Keep ${nodes} running until this node has caught up through anti-entropy.`,
    };
  }
  if (isInSync) {
    return {
      reason: 'it is waiting for the next cluster map',
      remedy: 'Make sure that a majority of the voters is up, so that they can update the cluster map.',
    };
  }
  return {
    reason: `most replicas of some keys have a new or copied data directory. To continue with the data that they have, run kindred cluster recover --confirm ${layout.map.clusterId}`,
    remedy: `Most replicas of some keys are in the same state. To continue with the data that they have, run "kindred cluster recover --confirm ${layout.map.clusterId}".`,
  };
}
