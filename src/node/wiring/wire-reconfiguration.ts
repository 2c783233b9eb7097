/** How the node follows the cluster map, and what it does when owners change. Part of the composition root. */

import type { Peers } from '../../membership/peers.ts';
import { WaitingNodes } from '../../reconfiguration/cluster-map/waiting-nodes.ts';
import { ChangePart } from '../../reconfiguration/rebalance/change-part.ts';
import type { DroppedBuckets } from '../../reconfiguration/rebalance/dropped-buckets.ts';
import type { CopyPartitions } from '../../reconfiguration/rebalance/partition-copy.ts';
import { UnownedRecords } from '../../reconfiguration/rebalance/unowned-records.ts';
import { Reconfiguration } from '../../reconfiguration/reconfiguration.ts';
import type { AntiEntropy } from '../../repair/anti-entropy/anti-entropy.ts';
import type { HintTransfer } from '../../repair/hints/hint-transfer.ts';
import { findSettledEpoch } from '../../repair/hints/settled-epoch.ts';
import type { Foundation } from '../foundation.ts';
import type { ReplicaParts } from './wire-replica.ts';

/** What follows the cluster map, in a node. */
export interface ReconfigurationParts {
  readonly reconfiguration: Reconfiguration;
  readonly changePart: ChangePart;
  readonly waitingNodes: WaitingNodes;
  readonly learnFrom: Reconfiguration['fetcher']['learnFrom'];
}

export function wireReconfiguration(
  { env, log, layout }: Foundation,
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
  const { replica, peers, hints } = parts;
  const { store, trees, recordCache, lateWrites, checked } = replica;
  const { identity } = store;
  const shared = { env, log, layout, store };
  const changePart = new ChangePart({
    ...parts,
    ...shared,
    lateWrites,
    unownedRecords: new UnownedRecords({ ...shared, trees, recordCache }),
    hints: { waitsFor: (signal) => hints.waitsFor(() => signal.aborted) },
    settledEpoch: () =>
      findSettledEpoch({
        hints: store.hints,
        replicaId: identity.replicaId,
        newest: () => identity.epochs.newest,
        flush: () => store.flush(),
      }),
  });
  const waitingNodes = new WaitingNodes({ layout });
  const lastStoreOf = checked.log.lastStoreOf.bind(checked.log);
  const reconfiguration = new Reconfiguration({ ...shared, peers, changePart, waitingNodes, lastStoreOf });
  const { fetcher } = reconfiguration;
  return { reconfiguration, changePart, waitingNodes, learnFrom: fetcher.learnFrom.bind(fetcher) };
}
