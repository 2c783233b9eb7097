/** The cluster maps, nodes and stores of the model. */

import type { PartitionOwners } from '../../../src/core/cluster-map/cluster-map.ts';
import type { NodeId } from '../../../src/core/identity.ts';
import { type HeldRecord, nothingHeld } from '../growing/held-record.ts';

export type Trace = (line: string) => void;

export interface ClusterMap {
  readonly version: number;
  readonly phase: 'stable' | 'copy' | 'joint' | 'cleanup';
  readonly present: readonly Node[];
  /** The future replicas or, in the cleanup phase, the former ones. */
  readonly other: readonly Node[];
  readonly owners: PartitionOwners;
}

export interface Hint {
  readonly target: Node;
  readonly record: HeldRecord;
  /** `counted` counts toward a sloppy quorum. `only-copy` holds a write that no replica coordinated. */
  readonly kind: 'uncounted' | 'counted' | 'only-copy';
  /** The time of creation, which serves as the target's watermark. */
  readonly mark: number;
  isSent: boolean;
}

/** What a node loses together with its disk. */
export interface Store {
  record: HeldRecord;
  hints: Hint[];
  isCorrupt: boolean;
  /** True while a store that started empty has not synced. */
  isSyncing: boolean;
  readonly bornMark: number;
  collectedMark: number;
  /** When the record last changed. */
  arrivedAt: number;
  /** For each write, by the position of its bit, when it arrived. Only the checks use this. */
  heldSince: (number | undefined)[];
  /** The exchanges that bound the lag. */
  readonly proofs: Map<NodeId, number>;
  /** For each peer, the start of the last exchange under the node's current map. */
  readonly synced: Map<Node, number>;
}

export interface Node {
  readonly id: NodeId;
  /** Only a planted bug changes this. */
  region: string;
  map: ClusterMap;
  store: Store;
  /** True from the loss of the node's region until the region has been removed. */
  isLost: boolean;
}

/** The number of times that each event occurred. Runs without these events prove little. */
export type Counts = Record<
  | 'requests'
  | 'changes'
  | 'barriers'
  | 'collections'
  | 'lagBounds'
  | 'restores'
  | 'emptyStores'
  | 'lostRegions',
  number
>;

export function noCounts(): Counts {
  return {
    requests: 0,
    changes: 0,
    barriers: 0,
    collections: 0,
    lagBounds: 0,
    restores: 0,
    emptyStores: 0,
    lostRegions: 0,
  };
}

export function emptyStore(bornMark: number, isSyncing: boolean): Store {
  return {
    record: nothingHeld,
    hints: [],
    isCorrupt: false,
    isSyncing,
    bornMark,
    collectedMark: 0,
    arrivedAt: 0,
    heldSince: [],
    proofs: new Map(),
    synced: new Map(),
  };
}

export function idsOf(nodes: readonly Node[]): NodeId[] {
  return nodes.map(({ id }) => id);
}
