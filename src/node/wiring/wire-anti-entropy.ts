/** Builds anti-entropy: who compares, who answers, and what operators may start. Part of the composition root. */

import type { SampledStore } from '../../api/admin/divergence.ts';
import type { Config } from '../../config/config.ts';
import type { Coordinator } from '../../coordinator/coordinator.ts';
import { MalformedError } from '../../core/binary.ts';
import { isAwaitingVote } from '../../core/cluster-map/voting-stores.ts';
import { nodeId, type PartitionId } from '../../core/identity.ts';
import type { Bucket } from '../../core/layout/bucket.ts';
import type { ClusterLayout } from '../../layout/cluster-layout.ts';
import { leaderOf } from '../../linearizable/peer-owner.ts';
import { StoreCatchUp } from '../../linearizable/store-catch-up.ts';
import type { StoreRebuild } from '../../linearizable/store-rebuild.ts';
import type { Peers } from '../../membership/peers.ts';
import type { Logger } from '../../observe/log.ts';
import {
  AntiEntropy,
  type ComparedPeer,
  type EndedExchange,
} from '../../repair/anti-entropy/anti-entropy.ts';
import { exchangeCalls } from '../../repair/anti-entropy/exchange-calls.ts';
import type { PeerPlace } from '../../repair/anti-entropy/exchange-peer.ts';
import { Operations } from '../../repair/operations.ts';
import { EngineError } from '../../storage/engine.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

/** What anti-entropy is made of, in a node. */
export interface AntiEntropyParts {
  readonly antiEntropy: AntiEntropy;
  readonly operations: Operations;
  /** What a measurement of divergence draws from. */
  readonly sampledStore: SampledStore;
  readonly storeCatchUp: StoreCatchUp;
}

/** What anti-entropy needs from other services. */
export interface AntiEntropyWiring {
  readonly replica: ReplicaParts;
  readonly peers: Peers;
  readonly storeRebuild: Pick<StoreRebuild, 'isCopying'>;
  readonly coordinator: Pick<Coordinator, 'repairLater'>;
  /** Called after every comparison that ended well, with how long ago it began. */
  readonly onEqual: (ended: EndedExchange, begunAgoMs: number) => void;
}

/** The answering side: comparisons that other nodes begin. */
export function antiEntropyCalls(
  layout: ClusterLayout,
  { trees, store, checked, closing }: ReplicaParts,
  storeRebuild: Pick<StoreRebuild, 'isCopying'>,
  logPlace: () => PeerPlace | undefined,
): ReturnType<typeof exchangeCalls> {
  const settle = async (): Promise<number> => {
    await store.flush();
    // Saves the mark. If this store is put back to an earlier state, its mark is smaller, and peers that relied on the comparison
    // notice.
    await store.identity.saveHighWater(store.identity.highWaterMicros + 1);
    return store.identity.storedMark;
  };
  return exchangeCalls({
    trees,
    isFilling: () => storeRebuild.isCopying,
    logPlace,
    settle,
    told: () => closing.ownStore,
    promisesFor: (caller, replication) => {
      const { step, map } = layout;
      const isNew = isAwaitingVote(map, caller);
      if (map.voters === undefined || !(isNew || step === 'copy' || step === 'both')) return [];
      return trees.sharedPartitions(caller, replication, 'held-by-peer').flatMap((partition) => {
        const { round, leader, floor } = store.promises.get({ replication, partition });
        if (round === 0 && floor === 0) return [];
        return {
          partition,
          round,
          floor,
          leaderStore: leader?.store ?? 0,
          leaderProcess: leader?.process ?? 0,
        };
      });
    },
    historyFor: (caller, replication) =>
      checked.handover.toldTo(
        caller,
        replication,
        trees.sharedPartitions(caller, replication, 'held-by-peer'),
      ),
  });
}

export function wireAntiEntropy(
  foundation: Foundation,
  { replica, peers, storeRebuild, coordinator, onEqual }: AntiEntropyWiring,
  config: Config,
): AntiEntropyParts {
  const { env, log, metrics, layout, background } = foundation;
  const { records, trees, checked, closing, agreed, store } = replica;
  const onError = (error: unknown): void => {
    // Listeners of the store know of its failure already, and the node is stopping.
    if (error instanceof EngineError) log.debug({ error }, 'a comparison ended with the store');
    else log.error({ error }, 'a comparison failed unexpectedly');
  };
  const storeCatchUp = new StoreCatchUp({
    self: layout.self.id,
    store: store.identity.replicaId,
    map: () => layout.map,
    pairs: () => antiEntropy.pairs(),
    ownersOf: (replication) =>
      layout
        .heldPartitions(replication, layout.self.id)
        .map((partition) => layout.ownersOf(replication, partition).coordinatingReplicas)
        .filter((owners) => owners.includes(layout.self.id)),
    storeOf: (node) => peers.link(node).peer?.replicaId,
  });
  const antiEntropy: AntiEntropy = new AntiEntropy(
    {
      env,
      trees,
      throttle: background.throttle('comparison'),
      isAged: (recordKey, record) => checked.check.isAged(recordKey, record),
      startMs: () => checked.check.exchangeStart(),
      mapNumber: () => layout.version,
      takeHistory: (history) => checked.handover.take(history),
      takePromises: async (replication, promises) => {
        for (const { partition, round, floor, ...leader } of promises) {
          if (partition >= layout.partitions)
            throw new MalformedError(`a promise for partition ${partition}`);
          const place = { replication, partition: partition as PartitionId };
          await agreed.learn(place, { round, floor, leader: leaderOf(leader) });
        }
      },
      onEqual: (ended) => {
        const { peer, replication, startedAtMs, process, peerMark, mapNumber } = ended;
        checked.log.told(peer, replication, { startedAtMs, process, peerMark });
        storeCatchUp.compared(peer, replication, mapNumber);
        onEqual(ended, store.identity.running.now() - startedAtMs);
      },
      isStoreWanted: (peer) => closing.waitsFor(peer),
      onLevel: (peer, startedAtMs, peerStore) => closing.compared(peer, startedAtMs, peerStore),
      // Reads from the disk, because also a record that reads answer as absent supersedes what a peer may still hold.
      records: {
        readStored: (recordKey) => records.readStored(recordKey),
        merge: (recordKey, record, options) => records.merge(recordKey, record, options),
      },
      peers: () => layout.others.map(({ id }) => id),
      mayCompare: (peer) => peers.isUp(peer) && !storeRebuild.isCopying,
      linkOf: (peer) => (layout.isMember(peer) ? peers.background(peer) : undefined),
      repairLater: (recordKey) => {
        const bucket = layout.bucketOf(recordKey);
        if (bucket !== undefined) coordinator.repairLater(bucket, recordKey);
      },
      onCompared: (compared) => {
        logCompared(log, compared);
        const { peer, outcome, counts } = compared;
        metrics.cluster.compared(peer, outcome.kind, counts.keysRepaired, counts.bytesExchanged);
      },
      onError,
    },
    config.antiEntropy,
  );
  peers.liveness.onChange(({ node, to }) => {
    if (to === 'up') antiEntropy.compareSoon(nodeId(node));
  });
  layout.onChange(() => antiEntropy.layoutChanged());
  const operations = new Operations(env, onError);
  return { antiEntropy, operations, sampledStore: sampledStoreOf(foundation, replica), storeCatchUp };
}

function sampledStoreOf({ layout }: Foundation, { store, checked }: ReplicaParts): SampledStore {
  const owned = ({ replication }: Bucket): readonly PartitionId[] =>
    layout.placementFor(replication).ownedPartitions(layout.self.id);
  return {
    partitions: (bucket) =>
      bucket === undefined ? [...new Set([...layout.buckets.values()].flatMap(owned))] : owned(bucket),
    entries: (partition) => store.records.entries(partition),
    bucketOf: (recordKey, read) => {
      if (read.kind === 'absent') return undefined;
      if (read.kind === 'found' && checked.check.isAged(recordKey, read.record)) return undefined;
      return layout.bucketOf(recordKey);
    },
  };
}

function logCompared(log: Logger, { peer, replication, outcome, counts, tookMs }: ComparedPeer): void {
  const { keysRepaired, keysLeft, keysDiffering, keysCompared, bytesExchanged } = counts;
  const fields = { peer, replication, ...counts, tookMs: Math.round(tookMs) };
  if (outcome.kind === 'failed') {
    const { why, message } = outcome;
    const text = `comparing with ${peer} came to no end: ${message}`;
    // Peers that are unreachable and changes of the map have log messages of their own.
    if (why === 'away' || why === 'other-map') log.debug(fields, text);
    else log.warn({ ...fields, why }, text);
  }
  if (keysRepaired > 0) {
    log.info(fields, `repaired ${keysRepaired} keys with ${peer}: ${bytesExchanged} bytes exchanged`);
  } else log.debug(fields, `compared with ${peer}: ${outcome.kind}, ${keysCompared} keys looked at`);
  if (keysLeft > 0) {
    log.warn(fields, `${keysLeft} of ${keysDiffering} keys that differ from ${peer} wait for another repair`);
  }
}
