/** Collects the warnings that a node reports (`core/warning.ts`). */

import { isSameAddress } from '../core/cluster-map/member-address.ts';
import { isOneMachine, machineOf } from '../core/layout/machines.ts';
import type { Warning } from '../core/warning.ts';
import { foundingStep } from '../reconfiguration/core/founding-rules.ts';
import type { NodeParts } from './wiring.ts';

export function warningsOf(parts: NodeParts): readonly Warning[] {
  return [...foundingWarnings(parts), ...replicaWarnings(parts)];
}

/**
 * Applies the founding rules to the loss of this machine's disk. A configured member that has left or moved may be running with an
 * empty disk and its old configuration, so it counts as a vote for a new cluster.
 */
function foundingWarnings({ config, layout }: NodeParts): readonly Warning[] {
  if (config.initialClusterState !== 'new' || config.join.length > 0 || isOneMachine(layout.members))
    return [];
  const subject = machineOf(layout.self);
  const voters = config.members
    .filter(
      (member) =>
        machineOf(member) === subject ||
        !layout.isMember(member.id) ||
        !isSameAddress(member, layout.member(member.id)),
    )
    .map(({ id }) => id);
  const loneRegion = config.antiEntropy.syncEmptyStore ? undefined : layout.self.region;
  const { kind } = foundingStep(config.members, voters, [], loneRegion);
  return kind === 'found' ? [{ kind: 'may-found-cluster', subject }] : [];
}

function replicaWarnings({ layout }: NodeParts): readonly Warning[] {
  const { members, buckets } = layout.map.present;
  if (isOneMachine(members)) return [];
  return buckets
    .filter(({ conflictPolicy, replication }) => conflictPolicy === 'linearizable' && replication === 1)
    .map(({ name }) => ({ kind: 'single-replica', subject: name }));
}
