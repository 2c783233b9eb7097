/** Builds the services that track the cluster map and move data during a membership change. */

import type { Config } from '../../config/config.ts';
import type { DiskLevels } from '../../core/disk-reserve.ts';
import type { Peers } from '../../membership/peers.ts';
import { WaitingNodes } from '../../reconfiguration/cluster-map/waiting-nodes.ts';
import { ChangePart, type ChangePartDependencies } from '../../reconfiguration/rebalance/change-part.ts';
import { DroppedBuckets } from '../../reconfiguration/rebalance/dropped-buckets.ts';
import { type CopyPartitions, PartitionCopy } from '../../reconfiguration/rebalance/partition-copy.ts';
import { UnownedRecords } from '../../reconfiguration/rebalance/unowned-records.ts';
import { Reconfiguration } from '../../reconfiguration/reconfiguration.ts';
import type { AntiEntropy } from '../../repair/anti-entropy/anti-entropy.ts';
import type { HintReplay } from '../../repair/hints/hint-replay.ts';
import { HintTransfer } from '../../repair/hints/hint-transfer.ts';
import { findSettledEpoch } from '../../repair/hints/settled-epoch.ts';
import { DiskSpace } from '../../storage/data-directory/disk-space.ts';
import type { Foundation } from '../foundation.ts';
import { hintLateMs } from './wire-hints.ts';
import type { ReplicaParts } from './wire-replica.ts';

export interface ReconfigurationParts {
  readonly reconfiguration: Reconfiguration;
  readonly changePart: ChangePart;
  readonly waitingNodes: WaitingNodes;
  readonly droppedBuckets: DroppedBuckets;
}

export function wireReconfiguration(
  { env, log, layout, background, metrics }: Foundation,
  parts: {
    readonly replica: ReplicaParts;
    readonly peers: Peers;
    readonly antiEntropy: AntiEntropy;
    readonly copyPartitions: CopyPartitions;
    readonly copyHistories: ChangePartDependencies['copyHistories'];
    readonly replay: HintReplay;
    readonly disks: DiskLevels;
    /** See `StoreCatchUp`. */
    readonly isLevel: () => boolean;
  },
  { storage, timeouts }: Config,
): ReconfigurationParts {
  const { replica, peers, replay, disks } = parts;
  const { store, trees, recordCache, lateWrites, gc } = replica;
  const { identity } = store;
  const shared = { env, log, layout, store, reclaimer: replica.reclaimer };
  const space = storage.engine === 'memory' ? undefined : new DiskSpace(storage.path);
  const droppedBuckets = new DroppedBuckets({
    ...shared,
    replica: replica.replica,
    throttle: background.throttle('rebuild'),
    writesEndMs: timeouts.requestMsMax + hintLateMs,
  });
  const changePart = new ChangePart({
    ...parts,
    ...shared,
    lateWrites,
    unownedRecords: new UnownedRecords({ ...shared, trees, recordCache }),
    droppedBuckets,
    hints: new HintTransfer({ ...shared, metrics, hints: store.hints, replay }),
    diskFree: () => space?.last?.free ?? 0,
    settledEpoch: () =>
      findSettledEpoch({
        hints: store.hints,
        replicaId: identity.replicaId,
        newest: () => identity.epochs.newest,
        flush: () => store.flush(),
      }),
  });
  const waitingNodes = new WaitingNodes({ layout });
  const lastStoreOf = gc.exchanges.lastStoreOf.bind(gc.exchanges);
  const reconfiguration = new Reconfiguration({
    ...shared,
    peers,
    disks,
    changePart,
    waitingNodes,
    lastStoreOf,
  });
  return { reconfiguration, changePart, waitingNodes, droppedBuckets };
}

export function wirePartitionCopy(
  { env, layout, background, keyHash64, diskGuard }: Foundation,
  { replica: { records, trees }, peers }: { readonly replica: ReplicaParts; readonly peers: Peers },
  { background: { keysPerSecond } }: Config,
): CopyPartitions {
  const throttle = background.throttle('rebuild');
  const dependencies = { env, layout, keyHash64, records, trees, peers, throttle, keysPerSecond, diskGuard };
  return (request, signal) => new PartitionCopy(dependencies, request, signal).run();
}
