/** Builds hinted handoff, anti-entropy, tombstone collection and the repairs between regions. */

import { planMemory } from '../config/memory-budget.ts';
import type { NodeContext } from '../context/node-context.ts';
import type { CoordinatorFeature } from '../coordinator/build-coordinator.ts';
import type { HintedWrites } from '../coordinator/hinted-write.ts';
import { replicaClients } from '../coordinator/replica-clients.ts';
import type { ClusterState, Membership } from '../membership/build-membership.ts';
import type { RecordAccess, ReplicaParts } from '../replica/build-replica.ts';
import { logFailure } from '../storage/log-failure.ts';
import { AntiEntropy, type AntiEntropyDependencies } from './anti-entropy/anti-entropy.ts';
import { type ExchangeCallsDependencies, exchangeCalls } from './anti-entropy/exchange-calls.ts';
import { type ExchangeLog, openExchangeLog } from './anti-entropy/exchange-log.ts';
import { HistoryTransfer } from './anti-entropy/history-transfer.ts';
import { LostRecords } from './anti-entropy/lost-records.ts';
import { ReplicaTrees, type ReplicaTreesDependencies } from './anti-entropy/replica-trees.ts';
import { EpochClosing, type EpochClosingOptions, longClock } from './epoch-closing.ts';
import { AgedHistories, type AgedHistoriesDependencies } from './expiry/aged-histories.ts';
import { ExpiredValues, type ExpiredValuesDependencies } from './expiry/expired-values.ts';
import { ExpirySweep, type ExpirySweepDependencies } from './expiry/expiry-sweep.ts';
import { HintKeeper } from './hints/hint-keeper.ts';
import { HintReplay } from './hints/hint-replay.ts';
import { HintedWriter } from './hints/hinted-write.ts';
import { Operations } from './operations.ts';
import { BarrierSteps } from './regions/barrier-steps.ts';
import { HintBacklog } from './regions/hint-backlog.ts';
import { RegionProofs } from './regions/region-proofs.ts';
import { StoreState } from './store-state.ts';
import { StoreSync } from './store-sync.ts';
import { StrandedWrites, type StrandedWritesDependencies } from './tombstones/stranded-writes.ts';
import {
  TombstoneCollection,
  type TombstoneCollectionDependencies,
} from './tombstones/tombstone-collection.ts';
import { TombstonePolicy } from './tombstones/tombstone-policy.ts';

/** The state that follows the replica's records. The replica can't serve requests without it. */
export interface Tracking {
  readonly closing: EpochClosing;
  readonly exchanges: ExchangeLog;
  readonly tombstones: TombstonePolicy;
  readonly strandedWrites: StrandedWrites;
  readonly lostRecords: LostRecords;
  readonly trees: ReplicaTrees;
}

export interface LocalRepair {
  readonly proofs: RegionProofs;
  readonly storeState: StoreState;
  readonly collection: TombstoneCollection;
}

export interface Expiry {
  readonly expirySweep: ExpirySweep;
  readonly expiredValues: ExpiredValues;
  readonly agedHistories: AgedHistories;
}

export interface Hints {
  readonly hintKeeper: HintKeeper;
  readonly hintedWrites: HintedWrites;
}

export interface AntiEntropyParts {
  readonly antiEntropy: AntiEntropy;
  readonly exchangeCalls: ReturnType<typeof exchangeCalls>;
  readonly operations: Operations;
  readonly backlog: HintBacklog;
  readonly storeSync: StoreSync;
  readonly barrierSteps: BarrierSteps;
}

type Replicated = NodeContext & ClusterState & ReplicaParts;

/** How long past its deadline a write may still store a hint, for example after waiting for replica responses or for the disk. */
export const hintLateMs = 5_000;

const replayLimits = {
  intervalMs: 500,
  inFlightMax: 32,
  remoteInFlightMax: 1_024,
  bytesInFlightMax: 8 * 1024 * 1024,
};

/** Loads the log of anti-entropy exchanges and the Merkle trees, which must precede the first write. Rejects with EngineError. */
export async function buildTracking(
  node: Replicated,
  { onRead, peers }: Pick<ReplicaTreesDependencies, 'onRead'> & Pick<StrandedWritesDependencies, 'peers'>,
  closingOptions: EpochClosingOptions | undefined,
): Promise<Tracking> {
  const { config, log, layout, store, replica } = node;
  const { graceMs } = config.tombstones;
  const { identity, tombstones: index } = store;
  const runningMs = (): number => identity.running.now();
  const deps = { ...node, identity, index, runningMs, onError: logFailure(log, 'tombstone tracking') };
  const exchanges = await openExchangeLog({ ...deps, store: store.comparisons }, graceMs);
  identity.running.atLeast(exchanges.latestMs);
  const closing = new EpochClosing(
    {
      layout,
      identity,
      hints: store.hints,
      saved: store.comparisons,
      flush: () => store.flush(),
      // Log at debug level, because shutdown can also cause these errors and the store reports its own failures.
      onError: (error) => log.debug({ error }, 'failed to save the progress of vector clock compaction'),
    },
    closingOptions ?? { graceMs, longClock },
  );
  const clusterMicros = (): number => node.clusterTime.nowMicros();
  const strandedWrites = new StrandedWrites({ ...node, peers }, graceMs);
  const tombstones = new TombstonePolicy({ ...deps, exchanges, strandedWrites, clusterMicros }, graceMs);
  const trees = new ReplicaTrees(
    {
      ...node,
      hash64: layout.hash64,
      records: store.records,
      store: store.trees,
      changesIn: (partition) => replica.changesIn(partition),
      throttle: node.background.throttle('rebuild'),
      isAged: (recordKey, record) => tombstones.isAged(recordKey, record),
      onRead,
      onRepaired: (partition) =>
        log.warn({ partition }, 'Merkle tree did not match the data on disk; rebuilt the tree'),
      // Log at debug level, because shutdown can also cause these errors and the store reports its own failures.
      onError: (error) => log.debug({ error }, 'failed to read or save the Merkle trees'),
    },
    { partitions: layout.partitions, rebuildEveryMs: config.antiEntropy.rebuildIntervalMs },
  );
  await trees.open();
  return {
    closing,
    exchanges,
    tombstones,
    strandedWrites,
    lostRecords: new LostRecords(deps, graceMs),
    trees,
  };
}

export function buildLocalRepair(
  node: Replicated & RecordAccess & Tracking,
  wasEmpty: boolean,
  collectLinearizable: TombstoneCollectionDependencies['collectLinearizable'],
): LocalRepair {
  const { config, env, log, layout, store } = node;
  const proofs = new RegionProofs(layout, env.clock);
  const { identity, comparisons: saved } = store;
  const storeState = new StoreState(
    { ...node, proofs, identity, saved, onError: logFailure(log, 'saving the state of the store') },
    { wasEmpty, isEnforced: config.antiEntropy.syncEmptyStore },
  );
  const collection = new TombstoneCollection(
    {
      ...node,
      collectLinearizable,
      index: store.tombstones,
      policy: node.tombstones,
      runningMs: () => store.identity.running.now(),
      throttle: node.background.throttle('comparison'),
      onError: logFailure(log, 'tombstone collection'),
    },
    config.tombstones.graceMs,
  );
  return { proofs, storeState, collection };
}

export function buildExpiry(
  node: Replicated & RecordAccess & Tracking & Membership & CoordinatorFeature,
  hooks: Pick<ExpiredValuesDependencies, 'askLeader'> &
    Pick<ExpirySweepDependencies, 'confirmedMicros'> &
    Pick<AgedHistoriesDependencies, 'rewrite'>,
): Expiry {
  const deps = { ...node, ...hooks, onError: logFailure(node.log, 'reclaiming expired values') };
  const expiredValues = new ExpiredValues(deps);
  const expirySweep = new ExpirySweep({
    ...deps,
    index: node.store.expiries,
    visit: (entry, isRetry) => expiredValues.visit(entry, isRetry),
    throttle: node.background.throttle('comparison'),
  });
  return { expirySweep, expiredValues, agedHistories: new AgedHistories(deps) };
}

export function buildHints(node: Replicated & Membership): Hints {
  const { limits, dataTypes, memory } = node.config;
  const { peers } = node;
  const deps = { ...node, hints: node.store.hints };
  const writer = new HintedWriter(deps, { ...limits, ...dataTypes });
  const keeper = new HintKeeper(deps, planMemory(memory.budgetBytes).hintQueueBytes);
  return {
    hintKeeper: keeper,
    hintedWrites: {
      write: (...call) => writer.write(...call),
      missed: (...call) => keeper.missed(...call),
      markOf: (peer) => peers.storedMarkOf(peer),
    },
  };
}

export function buildHintReplay(node: NodeContext & Membership & CoordinatorFeature): HintReplay {
  const { replayBytesPerSecond: bytesPerSecond, ageMsMax } = node.config.hints;
  const writesEndMs = node.config.timeouts.requestMsMax + hintLateMs;
  const clientOf = replicaClients(node.layout, node.local, (peer) => node.peers.background(peer));
  return new HintReplay(
    { ...node, hints: node.store.hints, clientOf, throttle: node.background.throttle('urgent') },
    { ...replayLimits, bytesPerSecond, ageMsMax, writesEndMs },
  );
}

/** `hooks` come from the features that anti-entropy serves: linearizable keys and watches. */
export function buildAntiEntropy(
  node: Replicated & RecordAccess & Tracking & LocalRepair & Membership & CoordinatorFeature,
  hooks: Pick<AntiEntropyDependencies, 'storeRebuild' | 'storeCatchUp' | 'coordinator' | 'onEqual'> &
    Pick<ExchangeCallsDependencies, 'logPlace'>,
): AntiEntropyParts {
  const { store, peers } = node;
  const backlog = new HintBacklog(node);
  peers.liveness.onChange((change) => {
    if (change.to === 'up') backlog.cameUp(change.node);
  });
  const deps = { ...node, ...hooks, history: new HistoryTransfer(node) };
  const antiEntropy = new AntiEntropy(
    { ...deps, backlog, passOn: node.relay.passOn, throttle: node.background.throttle('comparison') },
    node.config.antiEntropy,
  );
  const process = { replicaId: store.identity.replicaId, generation: node.startedAtMicros };
  return {
    antiEntropy,
    exchangeCalls: exchangeCalls(deps),
    operations: new Operations(
      () => node.clusterTime.nowMicros(),
      logFailure(node.log, 'a long-running operation'),
    ),
    backlog,
    storeSync: new StoreSync({ ...node, antiEntropy }),
    barrierSteps: new BarrierSteps({ ...node, antiEntropy, process }),
  };
}
