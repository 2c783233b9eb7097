/** The state of one run: nodes with their disks, the messages under way, and the requests of clients. */

import type { ResponseGroup } from '../../../src/core/coordinator/consistency-level.ts';
import type { WriteCore } from '../../../src/core/coordinator/write-core.ts';
import { type NodeId, nodeId } from '../../../src/core/identity.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { Evaluator, type OwnerLevel, type ReadPromise } from './check.ts';
import type { ClusterMap, Owners } from './cluster-map.ts';
import type { GrowingBug } from './growing-bugs.ts';
import { type HeldRecord, nothingHeld } from './held-record.ts';

export const keyCount = 2;
/** Of messages about maps. */
export const noKey = -1;
const nodeCount = 7;

/** Whom a node has reached for one purpose, under one map. */
export interface Progress {
  readonly map: ClusterMap;
  readonly reached: Set<NodeId>;
  readonly record: HeldRecord;
}

/** A write that no owner has yet. A client was told that it counts. */
export interface Hint {
  readonly key: number;
  /** The number of the node's hint. Real stores count epochs. */
  readonly epoch: number;
  readonly record: HeldRecord;
  delivery: Progress | undefined;
}

/** A map that a decider has accepted. */
export interface AcceptedMap {
  readonly ballot: number;
  readonly map: ClusterMap;
}

/** What a decider has on its disk about the map of one number. */
export interface Votes {
  readonly number: number;
  promised: number;
  accepted: AcceptedMap | undefined;
}

/** An attempt to have the next map decided. Kept in memory only. */
export interface Proposal {
  /** The map whose deciders are asked. */
  readonly base: ClusterMap;
  readonly ballot: number;
  /** What each decider had accepted when it promised. */
  readonly promises: Map<NodeId, AcceptedMap | undefined>;
  /** Chosen when a majority has promised. */
  map: ClusterMap | undefined;
  readonly acceptedBy: Set<NodeId>;
}

export interface Node {
  readonly id: NodeId;
  state: 'up' | 'down' | 'standing still' | 'left';
  /** The number of its data store. */
  store: number;
  /** After that it votes again when a map names its new store, and owns no keys in this model. */
  hasLostDisk: boolean;
  map: ClusterMap;
  votes: Votes;
  proposal: Proposal | undefined;
  /** This and the next three: by key. */
  readonly records: HeldRecord[];
  /** The number of the map under which the node finished its comparisons. */
  readonly finished: number[];
  comparing: (Progress | undefined)[];
  handingOver: (Progress | undefined)[];
  hints: Hint[];
  /** Of its last hint. */
  epoch: number;
}

/** A write at ANY: which node made it, and in which of its hints. */
interface HintedWrite {
  readonly node: Node;
  readonly bit: number;
  readonly epoch: number;
}

interface RequestState {
  readonly coordinator: Node;
  readonly key: number;
  readonly level: OwnerLevel;
  /** The map that placed it. */
  map: ClusterMap;
  /** Counts up when the request is placed anew. Answers name it. */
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
  /** Those that hold at least what `merged` says. */
  readonly holders: Set<NodeId>;
}

export type ClientRequest = WriteRequest | ReadRequest;

type MessageKind =
  | 'store'
  | 'stored'
  | 'read'
  | 'answer'
  | 'refused'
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
  /** The map that placed the call. Whoever has an older one takes this. */
  map: ClusterMap;
  readonly key: number;
  readonly record: HeldRecord;
  readonly request: ClientRequest | undefined;
  readonly attempt: number;
  readonly hint: Hint | undefined;
  readonly ballot: number;
  readonly accepted: AcceptedMap | undefined;
  readonly isSlow: boolean;
  /** Still at its sender: it stays there while the sender stands still. */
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
   * In half of the runs a node may lose its disk, and a change waits for a quorum of each set of owners. Then only QUORUM is promised.
   * In the others a change waits for all owners, and ONE and ALL are promised, too.
   */
  readonly mayLoseDisk: boolean;
  /** In percent: how often former owners hand over. What they bring late would hide what a change has missed. */
  readonly handOverPercent: number;
  /** In percent, like the next three: of the messages that carry a write. */
  readonly lostWrites: number;
  readonly slowMessages: number;
  /** How often a client gives up when its request has not been answered. */
  readonly givesUp: number;
  readonly writesAtOne: number;
  /** The newest map that was decided. No node knows for certain which one it is. */
  newestMap: ClusterMap;
  messages: Message[] = [];
  requests: ClientRequest[] = [];
  /** By key. */
  readonly written: number[] = new Array(keyCount).fill(0);
  /** By key: what clients have written at ANY. */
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
    // In some runs, many writes reach one owner only, and requests outlive a change.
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

  /** A random order. */
  shuffled<T>(items: readonly T[]): T[] {
    const copy = [...items];
    for (let at = copy.length - 1; at > 0; at--) {
      const other = this.random.below(at + 1);
      [copy[at], copy[other]] = [copy[other] as T, copy[at] as T];
    }
    return copy;
  }

  /** The message may be lost here. */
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

  /** A node never goes back to an older map. */
  learn(node: Node, map: ClusterMap): void {
    if (map.number > node.map.number) node.map = map;
  }

  endRequest(request: ClientRequest): void {
    request.isOver = true;
    this.requests = this.requests.filter((each) => each !== request);
  }
}

/** Whether the node may own keys. */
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
