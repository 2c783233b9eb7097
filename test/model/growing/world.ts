/** The state of one run: nodes, disks, in-flight messages and client requests. */

import type { WriteCore } from '../../../src/coordinator/core/write-core.ts';
import type { ResponseGroup } from '../../../src/core/consistency-level.ts';
import { type NodeId, nodeId } from '../../../src/core/identity.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { Evaluator, type OwnerLevel, type ReadPromise } from './check.ts';
import type { ClusterMap, Owners } from './cluster-map.ts';
import type { GrowingBug } from './growing-bugs.ts';
import { type HeldRecord, nothingHeld } from './held-record.ts';

export const keyCount = 2;
/** The key of messages about cluster maps. */
export const noKey = -1;
const nodeCount = 7;

/** The peers that a node has reached for one task under one map. */
export interface Progress {
  readonly map: ClusterMap;
  readonly reached: Set<NodeId>;
  readonly record: HeldRecord;
}

/** An acknowledged write that no replica has yet. */
export interface Hint {
  readonly key: number;
  /** The hint's sequence number on its node. Real stores use epochs. */
  readonly epoch: number;
  readonly record: HeldRecord;
  delivery: Progress | undefined;
}

export interface AcceptedMap {
  readonly ballot: number;
  readonly map: ClusterMap;
}

/** A voter's durable Paxos state for one map version. */
export interface Votes {
  readonly number: number;
  promised: number;
  accepted: AcceptedMap | undefined;
}

/** An attempt to decide the next map. Kept only in memory. */
export interface Proposal {
  /** The map whose voters decide. */
  readonly base: ClusterMap;
  readonly ballot: number;
  /** The map that each voter had accepted when it promised. */
  readonly promises: Map<NodeId, AcceptedMap | undefined>;
  /** Chosen once a majority has promised. */
  map: ClusterMap | undefined;
  readonly acceptedBy: Set<NodeId>;
}

export interface Node {
  readonly id: NodeId;
  state: 'up' | 'down' | 'standing still' | 'left';
  store: number;
  /** Such a node votes again once a map lists its new store, but never holds keys again in this model. */
  hasLostDisk: boolean;
  map: ClusterMap;
  votes: Votes;
  proposal: Proposal | undefined;
  /** This field and the next three are indexed by key. */
  readonly records: HeldRecord[];
  /** The version of the map under which the node finished syncing. */
  readonly finished: number[];
  comparing: (Progress | undefined)[];
  handingOver: (Progress | undefined)[];
  hints: Hint[];
  /** The sequence number of the node's last hint. */
  epoch: number;
}

/** A write at ANY, with the node and the hint that hold it. */
interface HintedWrite {
  readonly node: Node;
  readonly bit: number;
  readonly epoch: number;
}

interface RequestState {
  readonly coordinator: Node;
  readonly key: number;
  readonly level: OwnerLevel;
  /** The map that routed the request. */
  map: ClusterMap;
  /** Incremented when the request is rerouted. Responses echo it. */
  attempt: number;
  groups: readonly ResponseGroup[];
  isOver: boolean;
}

export interface WriteRequest extends RequestState {
  readonly kind: 'write';
  readonly bit: number;
  readonly record: HeldRecord;
  readonly deletes: number;
  readonly storedBy: Set<NodeId>;
  core: WriteCore | undefined;
}

export interface ReadRequest extends RequestState {
  readonly kind: 'read';
  readonly promise: ReadPromise;
  readonly responses: Map<NodeId, HeldRecord>;
  merged: HeldRecord | undefined;
  /** The replicas that hold at least `merged`. */
  readonly holders: Set<NodeId>;
}

export type ClientRequest = WriteRequest | ReadRequest;

type MessageKind =
  | 'store'
  | 'stored'
  | 'read'
  | 'answer'
  | 'rejected'
  | 'map'
  | 'compare'
  | 'compared'
  | 'hand-over'
  | 'handed-over'
  | 'hint'
  | 'hint-taken'
  | 'prepare'
  | 'promise'
  | 'accept'
  | 'accepted';

export interface Message {
  readonly kind: MessageKind;
  readonly from: Node;
  readonly to: Node;
  /** The map that routed the call. A receiver with an older map adopts it. */
  map: ClusterMap;
  readonly key: number;
  readonly record: HeldRecord;
  readonly request: ClientRequest | undefined;
  readonly attempt: number;
  readonly hint: Hint | undefined;
  readonly ballot: number;
  readonly accepted: AcceptedMap | undefined;
  readonly isSlow: boolean;
  /** True if the message is still at its sender, where it stays while the sender is stalled. */
  readonly isHeldBack: boolean;
}

type Details = Partial<Pick<Message, 'record' | 'request' | 'attempt' | 'hint' | 'ballot' | 'accepted'>>;

export type Trace = (line: string) => void;

export class World {
  readonly random: SeededRandom;
  readonly bug: GrowingBug | undefined;
  readonly trace: Trace | undefined;
  readonly check: Evaluator = new Evaluator(keyCount);
  readonly firstMap: ClusterMap;
  readonly nodes: readonly Node[];
  /**
   * True in half of the runs. A node may then lose its disk, a change waits for a quorum of each replica set, and only QUORUM is
   * guaranteed. In the other runs, a change waits for all replicas, and ONE and ALL are also guaranteed.
   */
  readonly mayLoseDisk: boolean;
  /** How often former replicas transfer their records. Late transfers can hide data that a change missed. */
  readonly handOverPercent: number;
  /** The percentage of write messages that are lost. The next three fields are also percentages. */
  readonly lostWrites: number;
  readonly slowMessages: number;
  /** How often a client abandons a pending request. */
  readonly givesUp: number;
  readonly writesAtOne: number;
  /** The latest decided map. No node knows for certain which map that is. */
  newestMap: ClusterMap;
  messages: Message[] = [];
  requests: ClientRequest[] = [];
  /** Indexed by key. */
  readonly written: number[] = new Array(keyCount).fill(0);
  /** The writes at ANY, indexed by key. */
  readonly hinted: HintedWrite[][] = Array.from({ length: keyCount }, () => []);
  changes = 0;
  collections = 0;
  #stores = nodeCount;
  readonly #byId = new Map<NodeId, Node>();

  constructor(seed: number, bug: GrowingBug | undefined, trace: Trace | undefined) {
    this.random = new SeededRandom(seed);
    this.bug = bug;
    this.trace = trace;
    this.mayLoseDisk = this.random.percent(50);
    this.handOverPercent = this.random.pick([1, 30, 100]);
    // In some runs, many writes reach only one replica, and requests outlive a change.
    this.lostWrites = this.random.pick([20, 60]);
    this.slowMessages = this.random.pick([3, 10]);
    this.givesUp = this.random.pick([3, 30]);
    this.writesAtOne = this.random.pick([20, 60]);
    const ids = Array.from({ length: nodeCount }, (_, at) => nodeId(`n${at + 1}`));
    const owners = Array.from(
      { length: keyCount },
      (): Owners => this.shuffled(ids).slice(0, this.random.pick([1, 3, 3, 3, 5])),
    );
    const voters = ids.slice(0, this.random.pick([1, 3, 3, 5])).map((node, store) => ({ node, store }));
    this.firstMap = {
      number: 1,
      step: 'settled',
      owners,
      next: undefined,
      deciders: voters,
      settled: new Map(),
    };
    this.newestMap = this.firstMap;
    this.nodes = ids.map((id, store) => newNode(id, store, this.firstMap));
    for (const node of this.nodes) this.#byId.set(node.id, node);
  }

  node(id: NodeId): Node {
    return this.#byId.get(id) as Node;
  }

  newStore(): number {
    return this.#stores++;
  }

  shuffled<T>(items: readonly T[]): T[] {
    const copy = [...items];
    for (let at = copy.length - 1; at > 0; at--) {
      const other = this.random.below(at + 1);
      [copy[at], copy[other]] = [copy[other] as T, copy[at] as T];
    }
    return copy;
  }

  /** Sends a message, which may be lost. */
  send(kind: MessageKind, from: Node, to: Node, map: ClusterMap, key: number, details?: Details): void {
    const lost = kind === 'store' ? this.lostWrites : kind === 'map' ? 50 : 3;
    if (this.random.percent(lost)) return;
    this.messages.push({
      kind,
      from,
      to,
      map,
      key,
      record: details?.record ?? nothingHeld,
      request: details?.request,
      attempt: details?.attempt ?? 0,
      hint: details?.hint,
      ballot: details?.ballot ?? 0,
      accepted: details?.accepted,
      isSlow: this.random.percent(this.slowMessages),
      isHeldBack: this.random.percent(50),
    });
  }

  learn(node: Node, map: ClusterMap): void {
    if (map.number > node.map.number) node.map = map;
  }

  endRequest(request: ClientRequest): void {
    request.isOver = true;
    this.requests = this.requests.filter((each) => each !== request);
  }
}

/** Returns true if the node may hold keys. */
export function isUsable(node: Node): boolean {
  return node.state !== 'left' && !node.hasLostDisk;
}

function newNode(id: NodeId, store: number, map: ClusterMap): Node {
  return {
    id,
    state: 'up',
    store,
    hasLostDisk: false,
    map,
    votes: { number: 0, promised: 0, accepted: undefined },
    proposal: undefined,
    records: new Array(keyCount).fill(nothingHeld),
    finished: new Array(keyCount).fill(0),
    comparing: [],
    handingOver: [],
    hints: [],
    epoch: 0,
  };
}
