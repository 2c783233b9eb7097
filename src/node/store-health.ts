/** Explains which stores the cluster can't rely on yet, for `kindred status` and the readiness checks. */

import { type Alarm, sentenceOf } from '../core/alarm.ts';
import { memberIdsOf } from '../core/cluster-map/cluster-map.ts';
import { clusterRecoveryAdvice } from '../core/cluster-map/recovery-advice.ts';
import { electorateOf } from '../core/cluster-map/voters.ts';
import { hasLinearizableBuckets, isAwaitingVote } from '../core/cluster-map/voting-stores.ts';
import { quorumOf } from '../core/consistency-level.ts';
import type { NodeId } from '../core/identity.ts';
import { machinesNamed } from '../core/layout/machines.ts';
import { shellWord } from '../core/shell-words.ts';
import type { NodeParts } from './wiring.ts';

/**
 * Returns the reason that some keys can't rely on all of their stores, which forbids stopping another node. Only linearizable keys
 * need the votes that a recovery restores.
 */
export function unreliableStoreReason(parts: NodeParts): string | undefined {
  const { layout, peers } = parts;
  const [alarm] = newStoreAlarms(parts);
  if (alarm !== undefined || !hasLinearizableBuckets(layout.map)) return alarm?.summary;
  // If the founding record names no voters, every member must vote for the first voters. That wait must not block a rolling
  // upgrade, because no linearizable key can have been written yet.
  const needsAllMembers = layout.map.voters === undefined && layout.founders.length === 0;
  if (needsAllMembers && layout.others.some(({ id }) => !peers.isUp(id))) return undefined;
  return recoveryAdvice(parts) ?? unavailableKeyAlarms(parts)[0]?.summary;
}

/** Reports linearizable keys that lack a majority because replicas that are up can't vote. `recoveryAlarms` takes precedence. */
export function unavailableKeyAlarms(parts: NodeParts): readonly Alarm[] {
  const { layout } = parts;
  if (!hasLinearizableBuckets(layout.map) || recoveryAdvice(parts) !== undefined) return [];
  if (layout.map.voters === undefined) {
    const summary = 'linearizable keys are unavailable until the members have chosen their voters';
    return [
      {
        summary,
        problem: sentenceOf(summary),
        remedy: 'If this takes more than a few seconds, start the members that are down, or replace them.',
      },
    ];
  }
  const names = machinesNamed(layout.members, missedVoters(parts)).join(', ');
  if (names === '') return [];
  const summary = `some linearizable keys are unavailable until the new store of ${names} can vote`;
  return [
    {
      summary,
      problem: sentenceOf(summary),
      remedy: `Keep all nodes running, and check the alarms of ${names}.`,
    },
  ];
}

/** Returns the members that are up but have no vote, and that are replicas of linearizable keys without a majority. */
function missedVoters({ self, layout, peers, store }: NodeParts): readonly NodeId[] {
  const named = new Map(layout.map.voters?.map((voter) => [voter.node, voter]));
  const hasVote = (node: NodeId): boolean => {
    const voter = named.get(node);
    const current = node === self ? store.identity.replicaId : peers.link(node).peer?.replicaId;
    return voter !== undefined && voter.next === undefined && (current ?? voter.store) === voter.store;
  };
  const up = layout.members.map(({ id }) => id).filter((id) => peers.isUp(id));
  const voting = new Set(up.filter(hasVote));
  const classes = new Set(
    [...layout.buckets.values()].flatMap(({ name, conflictPolicy }) =>
      conflictPolicy === 'linearizable' ? (layout.ownerClassOf(name) ?? []) : [],
    ),
  );
  const lacksMajority = (replicas: readonly NodeId[]): boolean =>
    replicas.filter((node) => voting.has(node)).length < quorumOf(replicas.length);
  const placements = [...classes].map(layout.placementFor);
  return up.filter(
    (node) =>
      !voting.has(node) &&
      placements.some((placement) =>
        placement.ownedPartitions(node).some((partition) => lacksMajority(placement.replicas(partition))),
      ),
  );
}

/** The alarms that end once this store has caught up. `recoveryAlarms` reports the votes that only an operator can restore. */
export function newStoreAlarms(parts: NodeParts): readonly Alarm[] {
  const vote = keyVoteAlarm(parts) ?? mapVoteAlarm(parts);
  const alarms = [syncAlarm(parts), vote && recoveryAdvice(parts) === undefined ? vote : undefined];
  return alarms.filter((alarm) => alarm !== undefined);
}

export function recoveryAlarms(parts: NodeParts): readonly Alarm[] {
  const { layout } = parts;
  const advice = recoveryAdvice(parts);
  if (advice === undefined) return [];
  const recovery = {
    summary: advice,
    problem:
      "Too many voters have a new or copied data directory, so the cluster can't change its members or buckets.",
    remedy: `To continue with the data that the nodes have now, run "kindred cluster recover --confirm ${shellWord(layout.map.clusterId)}". Writes that existed only in the old directories are lost.`,
  };
  return [keyVoteAlarm(parts), recovery].filter((alarm) => alarm !== undefined);
}

function recoveryAdvice({ self, layout, peers, store }: NodeParts): string | undefined {
  return clusterRecoveryAdvice(layout.map, (node) =>
    node === self ? store.identity.replicaId : peers.link(node).peer?.replicaId,
  );
}

/** Returns a reason if the store has empty partitions. They reject all reads, so even the plain readiness check fails. */
export function emptyStoreReason({ config, storeState, proofs }: NodeParts): string | undefined {
  if (storeState.emptyClasses.size === 0 || !config.antiEntropy.syncEmptyStore) return undefined;
  const missing = [...storeState.emptyClasses].flatMap((ownerClass) =>
    proofs.peersOf(ownerClass).filter((peer) => !proofs.of(ownerClass).has(peer)),
  );
  return `the store started empty and has not synced with ${[...new Set(missing)].sort().join(', ')} yet`;
}

function syncAlarm({ layout, storeState, peers }: NodeParts): Alarm | undefined {
  const awaited = storeState.awaitedPeers((peer) => peers.isUp(peer));
  if (awaited.length === 0) return undefined;
  const down = awaited.filter((peer) => !peers.isUp(peer));
  const names = machinesNamed(layout.members, down.length > 0 ? down : awaited).join(', ');
  if (down.length === 0) {
    return {
      summary: `this node's new store has not synced with ${names} yet: keep the other nodes running, and wait or run kindred repair`,
      problem: `This node has a new or restored data directory, and ${names} may have the only copy of some writes.`,
      remedy: `Don't stop another node until this one has synced. If anti-entropy is disabled, run "kindred repair".`,
    };
  }
  return {
    summary: `this node's new store has not synced with ${names}, so quorum reads and writes of the keys that they share can fail: start or replace ${names}`,
    problem: `This node has a new or restored data directory, and ${names} may have the only copy of some writes. Quorum reads and writes of the keys that they share can fail.`,
    remedy: `Start or replace ${names}. To accept reads that may miss those writes, restart this node with anti_entropy.sync_empty_store disabled.`,
  };
}

const awaitsMap = {
  reason: 'it is waiting for the next cluster map',
  remedy: 'Make sure that a majority of the voters is up, so that they can update the cluster map.',
};

function mapVoteAlarm({ self, layout, store }: NodeParts): Alarm | undefined {
  const voting = electorateOf(layout.map).voters.find(({ node }) => node === self)?.store;
  if (voting === undefined || voting === store.identity.replicaId) return undefined;
  return {
    summary: `this node's new store cannot vote on changes to the cluster yet: ${awaitsMap.reason}`,
    problem: "This node has a new or copied data directory, so it can't vote on changes to the cluster yet.",
    remedy: awaitsMap.remedy,
  };
}

function keyVoteAlarm(parts: NodeParts): Alarm | undefined {
  const { self, layout, store } = parts;
  const isCatchingUp = isAwaitingVote(layout.map, self);
  // The voters can take several seconds to notice a new store, and it has no vote during that time either.
  const { voters } = layout.map;
  const isNamed = voters?.some((voter) => voter.node === self && voter.store === store.identity.replicaId);
  const needsVote = voters !== undefined && memberIdsOf(layout.map).includes(self);
  if (!isCatchingUp && (isNamed || !needsVote)) return undefined;
  const { reason, remedy } = isCatchingUp ? voteAlarmCause(parts) : awaitsMap;
  return {
    summary: `this node's new store cannot vote on linearizable keys yet: ${reason}`,
    problem: "This node has a new or copied data directory, so it can't vote on linearizable keys yet.",
    remedy,
  };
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
  if (isInSync) return awaitsMap;
  return {
    reason: `most replicas of some keys have a new or copied data directory. To continue with the data that they have, run kindred cluster recover --confirm ${shellWord(layout.map.clusterId)}`,
    remedy: `Most replicas of some keys are in the same state. To continue with the data that they have, run "kindred cluster recover --confirm ${shellWord(layout.map.clusterId)}".`,
  };
}
