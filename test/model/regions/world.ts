/** The state of one run: one key, twelve nodes in three regions, the cluster maps and the messages in flight. */

import type { PartitionOwners } from '../../../src/core/cluster-map/cluster-map.ts';
import { type NodeId, nodeId } from '../../../src/core/identity.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { type HeldRecord, mergeHeld, nothingHeld } from '../growing/held-record.ts';
import { Guarantees, regions, writesOf } from './check.ts';
import type { RegionsBug } from './regions-bugs.ts';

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

export class World {
  readonly random: SeededRandom;
  readonly bug: RegionsBug | undefined;
  readonly trace: Trace | undefined;
  readonly nodes: readonly Node[];
  readonly check: Guarantees = new Guarantees(this);
  readonly counts: Counts = noCounts();
  now = 1;
  newestMap: ClusterMap;
  messages: (() => void)[] = [];
  /** Messages that take long enough for a membership change to overtake them. */
  stalled: (() => void)[] = [];
  /** The region that no message enters or leaves. */
  cutOff: string | undefined;
  readonly #byId: ReadonlyMap<string, Node>;
  readonly #lossPercent: number;
  readonly #wanLossPercent: number;

  constructor(seed: number, bug: RegionsBug | undefined, trace: Trace | undefined) {
    this.random = new SeededRandom(seed);
    this.bug = bug;
    this.trace = trace && ((line) => trace(`${this.now}: ${line}`));
    this.#lossPercent = this.random.pick([5, 20]);
    this.#wanLossPercent = this.random.pick([5, 30, 60]);
    const map = mapOf(0, 'stable', [], []);
    this.newestMap = map;
    this.nodes = regions.flatMap((region) =>
      [1, 2, 3, 4].map((at) => ({
        id: nodeId(region + at),
        region,
        map,
        store: emptyStore(0, false),
        isLost: false,
      })),
    );
    this.#byId = new Map(this.nodes.map((node) => [node.id, node]));
    this.publish('stable', this.randomReplicas());
    for (const node of this.nodes) node.map = this.newestMap;
  }

  readonly node = (id: string): Node => this.#byId.get(id) as Node;
  readonly regionOf = (id: string): string => this.node(id).region;

  /** Places zero to three copies in each region, and at least one in total. */
  randomReplicas(): readonly Node[] {
    const replicas = regions.flatMap((region) => {
      const left = this.nodes.filter((node) => node.region === region);
      const copies = this.random.pick([0, 0, 1, 2, 3, 3]);
      return Array.from({ length: copies }, () => left.splice(this.random.below(left.length), 1)).flat();
    });
    return replicas.length > 0 ? replicas : this.randomReplicas();
  }

  publish(phase: ClusterMap['phase'], present: readonly Node[], other: readonly Node[] = []): void {
    this.newestMap = mapOf(this.newestMap.version + 1, phase, present, other);
    this.trace?.(`map ${this.newestMap.version} (${phase}): [${idsOf(present)}] [${idsOf(other)}]`);
  }

  /** Adopts `map` if it is newer. Returns false if the node has a later map, in which case it rejects the call. */
  serves(node: Node, map: ClusterMap): boolean {
    if (node.map.version < map.version) {
      if (node.map.present !== map.present) node.store.proofs.clear();
      node.store.synced.clear();
      node.map = map;
    }
    return node.map === map;
  }

  /** Whether no membership change is in progress and every node knows it. */
  get isStable(): boolean {
    return this.newestMap.phase === 'stable' && this.nodes.every(({ map }) => map === this.newestMap);
  }

  /** Decides whether one message gets through. */
  reaches(from: Node, to: Node): boolean {
    if (from.isLost || to.isLost) return false;
    if (from.region === to.region) return from === to || !this.random.percent(this.#lossPercent);
    return (
      from.region !== this.cutOff && to.region !== this.cutOff && !this.random.percent(this.#wanLossPercent)
    );
  }

  /** Runs `arrive` at a random later time. If the message is lost, `fail` runs instead, like a timeout. */
  send(from: Node, to: Node, arrive: () => void, fail?: () => void): void {
    if (!this.reaches(from, to)) {
      if (fail !== undefined) this.later(from, fail);
    } else if (from === to) arrive();
    else this.later(to, arrive);
  }

  /** Runs `act` at a random later time, unless the node has lost its store by then. */
  later(node: Node, act: () => void): void {
    const { store } = node;
    (this.random.percent(4) ? this.stalled : this.messages).push(() => {
      if (node.store === store && !node.isLost) act();
    });
  }

  deliver(queue: (() => void)[]): void {
    queue.splice(this.random.below(queue.length), 1)[0]?.();
  }

  /** Merges a record into the node's store, and returns true if that changed the store. */
  merge(node: Node, record: HeldRecord, origin: string): boolean {
    const { store } = node;
    const before = store.record;
    const merged = mergeHeld(before, record);
    if (merged.seen === before.seen && merged.live === before.live) return false;
    store.record = merged;
    store.arrivedAt = this.now;
    for (let bits = merged.seen & ~before.seen; bits !== 0; bits &= bits - 1)
      store.heldSince[31 - Math.clz32(bits & -bits)] = this.now;
    this.trace?.(`${node.id} has ${writesOf(merged.seen)}, live ${writesOf(merged.live)} (${origin})`);
    this.check.stored(node, merged.live & ~before.live);
    return true;
  }

  erase({ store }: Node): void {
    store.record = nothingHeld;
    store.heldSince = [];
  }
}

function mapOf(
  version: number,
  phase: ClusterMap['phase'],
  present: readonly Node[],
  other: readonly Node[],
): ClusterMap {
  const [ids, otherIds] = [idsOf(present), idsOf(other)];
  const added = otherIds.filter((id) => !ids.includes(id));
  const owners = {
    homes: phase === 'joint' ? [...ids, ...added] : ids,
    groups: phase === 'joint' ? [ids, otherIds] : [ids],
    coordinatingReplicas: ids,
    learners: phase === 'copy' ? added : [],
  };
  return { version, phase, present, other, owners };
}
