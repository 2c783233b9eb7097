import type { NodeId } from '../core/identity.ts';
import { machineOf } from '../core/layout/machines.ts';
import type { ClusterMetrics } from '../observe/cluster-metrics.ts';
import type { NodeParts } from './wiring.ts';

/** Connects the cluster metrics to their sources. The values are computed only when the metrics are scraped. */
export function readCluster(metrics: ClusterMetrics, parts: NodeParts): void {
  readMembership(metrics, parts);
  readRepair(metrics, parts);
  readTombstones(metrics, parts);
  readBackground(metrics, parts);
  readChange(metrics, parts);
}

const stepNumber = { copy: 1, joint: 2, cleanup: 3 } as const;

function readChange(metrics: ClusterMetrics, { layout, changePart }: NodeParts): void {
  metrics.mapVersion.readWith(() => layout.version);
  metrics.changeStep.readWith(() => (layout.step === undefined ? 0 : stepNumber[layout.step]));
  metrics.changePartitionsLeft.readWith(() => {
    const { partitions, partitionsDone } = changePart.progress;
    return partitions - partitionsDone;
  });
  metrics.changeRecords.readWith(() => changePart.copied.records);
  metrics.changeBytes.readWith(() => changePart.copied.bytes);
}

function readMembership(metrics: ClusterMetrics, { peers, layout }: NodeParts): void {
  const { liveness, gossip } = peers;
  metrics.peerInfo.readWith(() => {
    if (layout.machines.size === 0) return [];
    const { others, sharingNodes } = layout;
    return others.map((peer) => [[peer.id, machineOf(peer), String(sharingNodes.has(peer.id))], 1]);
  });
  liveness.onChange(({ node, to }) => metrics.stateChanges(node, to).add());
  metrics.phi.readWith(() => liveness.view().map(({ node, phi }) => [node, phi]));
  metrics.heartbeatAgeSeconds.readWith(() =>
    liveness
      .view()
      .flatMap(({ node, lastHeartbeatAgoMs }) =>
        lastHeartbeatAgoMs === undefined ? [] : [[node, lastHeartbeatAgoMs / 1000] as const],
      ),
  );
  metrics.probes.readWith(() => ({ ...liveness.probes }));
  metrics.localHealth.readWith(() => liveness.healthScore);
  metrics.gossipRounds.readWith(() => gossip.counters.rounds);
  metrics.gossipExchanges.readWith(() => ({
    answered: gossip.counters.exchanges,
    failed: gossip.counters.exchangesFailed,
  }));
  metrics.gossipBytes.readWith(() => ({
    sent: gossip.counters.bytesSent,
    received: gossip.counters.bytesReceived,
  }));
  metrics.gossipIgnored.readWith(() => {
    const { counters } = gossip;
    return {
      'refused-greeting': counters.rejected,
      'malformed-frame': counters.malformedFrames,
      'unknown-member': counters.unknownMembers,
      'future-generation': counters.futureGenerations,
      'own-entries-claimed': counters.ownEntriesClaimed,
      'refused-delta': counters.rejectedDeltas,
    };
  });
}

function readRepair(metrics: ClusterMetrics, parts: NodeParts): void {
  const { store, trees, antiEntropy, proofs, storeState, env } = parts;
  metrics.regionLagSeconds.readWith(() =>
    proofs.lags(storeState.isJoiningRegions).map(({ from, lagMs }) => [from, lagMs / 1000]),
  );
  metrics.hintsKept.readWith(() => store.hints.kept);
  metrics.hintsOldestSeconds.readWith(async () =>
    [...(await hintAgesMs({ store, env }))].map(([target, ms]) => [target, ms / 1000]),
  );
  metrics.exchangeAgeSeconds.readWith(() => {
    const nowMs = env.clock.monotonicMs();
    return antiEntropy
      .rounds()
      .flatMap(({ peer, equalAtMs }) =>
        equalAtMs === undefined ? [] : [[peer, (nowMs - equalAtMs) / 1000] as const],
      );
  });
  metrics.treePartitions.readWith(() => {
    const { partitions, unbuilt, waiting, stored } = trees.progress;
    return { owned: partitions, unbuilt, waiting, stored };
  });
  metrics.treeRebuilds.readWith(() => trees.progress.rebuilt);
  metrics.treeRebuiltKeys.readWith(() => trees.progress.keysRead);
  metrics.treesRepaired.readWith(() => trees.progress.repaired);
}

/** Returns the age of the oldest hint for each replica. */
export async function hintAgesMs({
  store,
  env,
}: Pick<NodeParts, 'store' | 'env'>): Promise<ReadonlyMap<NodeId, number>> {
  const ages = new Map<NodeId, number>();
  for (const target of store.hints.targets().keys()) {
    for (const place of await store.hints.oldest(target, undefined, placesMax)) {
      // Skip index entries whose hint is gone.
      if (store.hints.get(target, place.recordKey)?.keptAtMicros !== place.keptAtMicros) continue;
      ages.set(target, Math.max(0, (env.clock.wallMicros() - place.keptAtMicros) / 1000));
      break;
    }
  }
  return ages;
}

/** The number of index entries to examine when looking for the oldest hint. */
const placesMax = 16;

function readTombstones(metrics: ClusterMetrics, { collection, tombstones }: NodeParts): void {
  const { counters } = collection;
  metrics.tombstones.readWith(() => ({
    indexed: counters.indexed,
    collectable: counters.collectable,
    overdue: counters.overdue,
  }));
  metrics.tombstonesCollected.readWith(() => tombstones.counters.collected);
  metrics.tombstoneOldestSeconds.readWith(() => counters.oldestMs / 1000);
}

function readBackground(metrics: ClusterMetrics, { background }: NodeParts): void {
  metrics.backgroundShare.readWith(() => background.view().map(({ kind, share }) => [kind, share]));
  metrics.backgroundWaiting.readWith(() => background.view().map(({ kind, waiting }) => [kind, waiting]));
  metrics.backgroundKeys.readWith(() => background.view().map(({ kind, keysTaken }) => [kind, keysTaken]));
  metrics.backgroundBytes.readWith(() => background.view().map(({ kind, bytesTaken }) => [kind, bytesTaken]));
  metrics.backgroundLoad.readWith(() => background.load);
  metrics.eventLoopDelaySeconds.readWith(() => background.eventLoopDelayMs / 1000);
}
