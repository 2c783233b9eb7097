/** How the node follows the cluster map, and what it does when owners change. Part of the composition root. */

import { softwareVersion } from '../../config/software-version.ts';
import { type ClusterMap, decodeMap } from '../../core/cluster-map/cluster-map.ts';
import { encodeAddress, type MemberAddress } from '../../core/cluster-map/member-address.ts';
import { isOfLostPart } from '../../core/cluster-map/recovered-map.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import { bucketNameOf } from '../../core/layout/record-key.ts';
import { partitionOf, tokenOf } from '../../core/layout/token.ts';
import { mayAdoptMap } from '../../core/membership/stranger-map.ts';
import { unthrottled } from '../../core/rate-limit/throttle.ts';
import type { FrameStream } from '../../env/network.ts';
import type { Hello } from '../../gen/kindred/peer/v1/peer.ts';
import type { Peers } from '../../membership/peers.ts';
import { askForMap } from '../../reconfiguration/cluster-map/ask-for-map.ts';
import { WaitingNodes } from '../../reconfiguration/cluster-map/waiting-nodes.ts';
import { ChangePart, type ExchangeEnd } from '../../reconfiguration/rebalance/change-part.ts';
import type { DroppedBuckets } from '../../reconfiguration/rebalance/dropped-buckets.ts';
import { Reconfiguration } from '../../reconfiguration/reconfiguration.ts';
import type { AntiEntropy } from '../../repair/anti-entropy/anti-entropy.ts';
import { noCounts } from '../../repair/anti-entropy/exchange-run.ts';
import type { HintTransfer } from '../../repair/hints/hint-transfer.ts';
import { findSettledEpoch } from '../../repair/hints/settled-epoch.ts';
import { EngineError } from '../../storage/engine.ts';
import type { Foundation } from '../foundation.ts';
import type { CopyPartitions } from './wire-partition-copy.ts';
import type { ReplicaParts } from './wire-replica.ts';
import { type UnownedRecords, wireUnownedRecords } from './wire-unowned-records.ts';

/** What follows the cluster map, in a node. */
export interface ReconfigurationParts {
  readonly reconfiguration: Reconfiguration;
  readonly changePart: ChangePart;
  readonly waitingNodes: WaitingNodes;
  /**
   * Takes over the map of another node, which is newer than this node's. Also resolves if the node does not respond. With `address`,
   * the node need not be a member in this node's map.
   */
  readonly learnFrom: (node: NodeId, address?: MemberAddress) => Promise<void>;
}

const mapTimeoutMs = 3_000;
/** An operator is waiting for the answer. */
const responseTimeoutMs = 1_000;
/** A plan is one entry of gossip. */
const planEntry = 'plan';

export function wireReconfiguration(
  foundation: Foundation,
  parts: {
    readonly replica: ReplicaParts;
    readonly peers: Peers;
    readonly antiEntropy: AntiEntropy;
    readonly copyPartitions: CopyPartitions;
    readonly hints: HintTransfer;
    readonly diskFree: () => number;
    readonly droppedBuckets: DroppedBuckets;
    /** See `StoreCatchUp`. */
    readonly isLevel: () => boolean;
  },
): ReconfigurationParts {
  const { env, log, layout } = foundation;
  const { replica, peers, diskFree, droppedBuckets } = parts;
  const { identity } = replica.store;
  const unownedRecords = wireUnownedRecords(foundation, replica);
  const onError = (error: unknown): void => {
    // Whoever listens to the store has heard of its failure already, and the node is stopping.
    if (error instanceof EngineError) log.debug({ error }, 'a change of members ended with the store');
    else log.error({ error }, 'a change of members failed unexpectedly');
  };
  const changePart = new ChangePart({
    env,
    self: layout.self.id,
    layout,
    store: () => identity.replicaId,
    replications: () => layout.classNumbers,
    changedPartitions: (replication) => layout.changedPartitions(replication),
    lost: () => layout.map.change?.without ?? [],
    ...movingOf(foundation, { ...parts, unownedRecords }),
    hintsLeft: (isStopped) => parts.hints.waitsFor(isStopped),
    flush: async () => {
      await replica.store.flush();
      await identity.saveHighWater(identity.highWaterMicros + 1);
    },
    settledEpoch: () =>
      findSettledEpoch({
        hints: replica.store.hints,
        replicaId: identity.replicaId,
        newest: () => identity.epochs.newest,
        flush: () => replica.store.flush(),
      }),
    diskFree,
    droppedUpTo: () => droppedBuckets.upTo,
    isLevel: parts.isLevel,
    onError,
  });
  const waitingNodes = new WaitingNodes({ layout });
  const reconfiguration = new Reconfiguration({
    env,
    layout,
    identity,
    send: (node, call, timeoutMs, callback) => peers.link(node).call(call, timeoutMs, callback),
    readChange: () => ({ $case: 'changeProgress', value: changePart.progress }),
    handshakeOf: (node): Hello | undefined => (peers.isUp(node) ? peers.link(node).peer : undefined),
    responses: async (node) => (await askFor(node, responseTimeoutMs)) !== undefined,
    lastStoreOf: (node) => replica.checked.log.lastStoreOf(node),
    highestRound: () => replica.store.promises.highestRound,
    waiting: () => waitingNodes.list,
    plans: {
      publish: (plan) => peers.gossip.state.set(planEntry, plan),
      plans: () => layout.members.flatMap(({ id }) => peers.gossip.state.get(id, planEntry) ?? []),
    },
    prepare: (map) => layout.prepare(map, () => new Promise((resolve) => env.timers.endOfTick(resolve))),
    dropDeleted: async (map) => {
      await droppedBuckets.prepare(map);
      if (await unownedRecords.dropMissed(map)) changePart.copyAnew();
    },
    onFormatRaised: () => peers.recheck(),
    onError,
  });
  layout.onChange((map, before) => logMap(foundation, map, before));
  const asked = new Map<string, Promise<void>>();
  const askOn = (stream: FrameStream, timeoutMs: number): Promise<ClusterMap | undefined> => {
    const about = { self: layout.self, clusterId: layout.map.clusterId, softwareVersion };
    return askForMap(stream, about, { timers: env.timers, timeoutMs });
  };
  const askFor = (node: NodeId, timeoutMs = mapTimeoutMs): Promise<ClusterMap | undefined> => {
    const link = peers.link(node);
    if (!link.connected) return askOn(peers.joiningStream(node), timeoutMs);
    return new Promise((resolve) =>
      link.call({ $case: 'tellMap', value: { map: '' } }, timeoutMs, (outcome) => {
        const isTold = outcome.kind === 'reply' && outcome.reply.$case === 'toldMap';
        resolve(isTold ? decodeMap(outcome.reply.value.map) : undefined);
      }),
    );
  };
  /** Asks each source once at a time. */
  const learn = (source: string, ask: () => Promise<ClusterMap | undefined>): Promise<void> => {
    const asking = asked.get(source);
    if (asking !== undefined) return asking;
    const learning = ask()
      .then(async (map) => {
        if (map === undefined || map.number <= layout.version) return;
        if (!isOfLostPart(map, layout.map, identity.replicaId)) await reconfiguration.keeper.take(map);
      })
      .catch(onError)
      .finally(() => asked.delete(source));
    asked.set(source, learning);
    return learning;
  };
  const learnFromStranger = (node: NodeId, address: MemberAddress): Promise<void> =>
    learn(`${node} ${encodeAddress(address)}`, async () => {
      const map = await askOn(peers.joiningStream(node, address), mapTimeoutMs);
      const situation = {
        self: layout.self.id,
        map: layout.map,
        isNewStore: identity.openedAtMark === 0,
        hasMetMember: layout.others.some(({ id }) => replica.checked.log.lastStoreOf(id) !== undefined),
        isAnyMemberUp: layout.others.some(({ id }) => peers.isUp(id)),
      };
      return map !== undefined && mayAdoptMap(situation, node, map) ? map : undefined;
    });
  const learnFrom = (node: NodeId, address?: MemberAddress): Promise<void> => {
    if (address !== undefined) return learnFromStranger(node, address);
    return layout.isMember(node) ? learn(node, () => askFor(node)) : Promise.resolve();
  };
  return { reconfiguration, changePart, waitingNodes, learnFrom };
}

/** How records move to this node and away from it. */
function movingOf(
  { layout, keyHash64 }: Foundation,
  {
    replica,
    copyPartitions,
    antiEntropy,
    unownedRecords,
  }: { readonly unownedRecords: UnownedRecords } & Omit<
    Parameters<typeof wireReconfiguration>[1],
    'diskFree' | 'hints' | 'droppedBuckets' | 'isLevel'
  >,
): Pick<ConstructorParameters<typeof ChangePart>[0], 'copy' | 'compare' | 'drop'> {
  const { store } = replica;
  const owns = (replication: number, partition: PartitionId): boolean =>
    layout.placementFor(replication).isReplica(partition, layout.self.id);
  const classOf = (recordKey: Uint8Array): number | undefined => layout.ownerClassOf(bucketNameOf(recordKey));
  const partitionOfKey = (recordKey: Uint8Array): PartitionId =>
    partitionOf(tokenOf(keyHash64, recordKey), layout.partitions);
  /** Keys that the peer may lack in the partitions that this node hands over to it. `undefined`: it may lack any key. */
  const lateKeysFor = (peer: NodeId, replication: number): readonly Uint8Array[] | undefined =>
    replica.lateWrites.keysFor(peer)?.filter((recordKey) => {
      if (classOf(recordKey) !== replication) return false;
      const partition = partitionOfKey(recordKey);
      return !owns(replication, partition) && layout.placementFor(replication).isReplica(partition, peer);
    });
  let raisedFor: ReadonlySet<PartitionId> | undefined;
  return {
    copy: async (missing, counts, isStopped) => {
      // This node may have written some of these keys before it handed them over. With a new floor it need not open an epoch for
      // each of them, which all owners would have to store. The floor is raised once for each change, because every key that the
      // node writes afterwards gets a longer clock.
      if (raisedFor !== missing) await store.identity.epochs.raiseFloor();
      raisedFor = missing;
      const { id: self } = layout.self;
      const ownersOf = (partition: PartitionId): readonly (readonly NodeId[])[] =>
        layout.classNumbers
          .filter((replication) => layout.isComing(replication, partition, self))
          .map((replication) => layout.placementFor(replication).homes(partition));
      const isUrgent = !layout.map.present.members.some(({ id }) => id === self);
      return await copyPartitions({ missing, counts, ownersOf, isUrgent, isStopped });
    },
    compare: async (peer, replication, isStopped): Promise<ExchangeEnd> => {
      const how = {
        scope: 'held',
        bucket: undefined,
        dryRun: false,
        handsOver: layout.step === 'tidy',
        keys: layout.step === 'tidy' ? lateKeysFor(peer, replication) : undefined,
        isStopped,
        throttle: unthrottled,
      } as const;
      const outcome = await antiEntropy.compare({ peer, replication, ...how }, noCounts());
      switch (outcome.kind) {
        case 'equal':
          return outcome;
        case 'looked':
          // For example, a record is damaged here, and the others may know more of it.
          replica.lateWrites.forget();
          return { kind: 'not-yet', why: 'some keys have to be repaired by other owners first' };
        case 'not-ready':
          return { kind: 'not-yet', why: 'trees are being read from the disk' };
        case 'stopped':
          return { kind: 'not-yet', why: 'it was ended' };
        case 'failed':
          return { kind: 'not-yet', why: outcome.message };
      }
    },
    drop: unownedRecords.drop,
  };
}

const stepTexts = {
  copy: 'next owners copy their partitions; until they have them the present ones decide alone',
  both: 'present and next owners decide together',
  tidy: 'the new owners decide; former ones hand over what they still hold',
} as const;

function logMap({ log }: Foundation, { number, change, present }: ClusterMap, before: ClusterMap): void {
  const members = present.members.map(({ id }) => id);
  const text = change === undefined ? 'no change is under way' : stepTexts[change.step];
  log.info(
    { map: number, before: before.number, step: change?.step, members },
    `cluster map ${number}: ${text}`,
  );
}
