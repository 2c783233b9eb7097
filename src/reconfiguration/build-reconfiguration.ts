/** Builds the services that track the cluster map and move data during a membership change. */

import type { NodeContext } from '../context/node-context.ts';
import type { LinearizableParts } from '../linearizable/build-linearizable.ts';
import type { ClusterState, Membership } from '../membership/build-membership.ts';
import { type AntiEntropyParts, hintLateMs, type Tracking } from '../repair/build-repair.ts';
import type { HintReplay } from '../repair/hints/hint-replay.ts';
import { HintTransfer } from '../repair/hints/hint-transfer.ts';
import { findSettledEpoch } from '../repair/hints/settled-epoch.ts';
import type { RecordAccess, ReplicaParts } from '../replica/build-replica.ts';
import { DiskSpace } from '../storage/data-directory/disk-space.ts';
import { WaitingNodes } from './cluster-map/waiting-nodes.ts';
import { UidUpgrade } from './founding/uid-upgrade.ts';
import { copyAttempts } from './rebalance/attempt-copy.ts';
import { AttemptRecovery, type AttemptRecoveryDependencies } from './rebalance/attempt-recovery.ts';
import { ChangePart } from './rebalance/change-part.ts';
import { DroppedBuckets } from './rebalance/dropped-buckets.ts';
import type { LateWrites } from './rebalance/late-writes.ts';
import { type CopyPartitions, PartitionCopy } from './rebalance/partition-copy.ts';
import { UnownedRecords } from './rebalance/unowned-records.ts';
import { Reconfiguration } from './reconfiguration.ts';

export interface ReconfigurationParts {
  readonly reconfiguration: Reconfiguration;
  readonly changePart: ChangePart;
  readonly attemptRecovery: AttemptRecovery;
  readonly waitingNodes: WaitingNodes;
  readonly uidUpgrade: UidUpgrade;
  readonly droppedBuckets: DroppedBuckets;
  readonly unownedRecords: UnownedRecords;
  readonly copyPartitions: CopyPartitions;
}

type Repaired = Tracking &
  Pick<AttemptRecoveryDependencies, 'storeState'> &
  AntiEntropyParts & { readonly replay: HintReplay; readonly lateWrites: LateWrites };

export function buildReconfiguration(
  node: NodeContext & ClusterState & ReplicaParts & RecordAccess & Membership & Repaired & LinearizableParts,
): ReconfigurationParts {
  const { storage, timeouts, background } = node.config;
  const { store, exchanges } = node;
  const throttle = node.background.throttle('rebuild');
  const copying = { ...node, throttle, keysPerSecond: background.keysPerSecond };
  const copyPartitions: CopyPartitions = (request, signal) =>
    new PartitionCopy(copying, request, signal).run();
  const space = storage.engine === 'memory' ? undefined : new DiskSpace(storage.path);
  const droppedBuckets = new DroppedBuckets({
    ...node,
    throttle,
    writesEndMs: timeouts.requestMsMax + hintLateMs,
  });
  const unownedRecords = new UnownedRecords(node);
  const changePart = new ChangePart({
    ...node,
    copyPartitions,
    copyHistories: async (scope, signal) =>
      (await node.copyHistories(scope, signal)) && (await copyAttempts(node, signal)),
    droppedBuckets,
    unownedRecords,
    hints: new HintTransfer({ ...node, hints: store.hints }),
    diskFree: () => space?.last?.free ?? 0,
    isLevel: () => node.storeCatchUp.isLevel,
    settledEpoch: () => findSettledEpoch(store),
  });
  const uidUpgrade = new UidUpgrade({ ...node, identity: store.identity });
  const waitingNodes = new WaitingNodes({ ...node, uid: uidUpgrade });
  const lastStoreOf = exchanges.lastStoreOf.bind(exchanges);
  const reconfiguration = new Reconfiguration({ ...node, changePart, waitingNodes, lastStoreOf });
  return {
    reconfiguration,
    changePart,
    attemptRecovery: new AttemptRecovery(node),
    waitingNodes,
    uidUpgrade,
    droppedBuckets,
    unownedRecords,
    copyPartitions,
  };
}
