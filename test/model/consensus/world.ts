/** The state of one run: nodes, disks, in-flight messages and the sequence of layouts. */

import type { AcceptorGroups } from '../../../src/core/cluster-map/acceptor-groups.ts';
import type { AppliedRequest } from '../../../src/core/linearizable/applied-requests.ts';
import type { LinearizableRecord } from '../../../src/core/linearizable/linearizable-record.ts';
import {
  type Leader,
  noPromise,
  type PartitionPromise,
} from '../../../src/core/linearizable/partition-promise.ts';
import type { HistoryGap } from '../../../src/core/linearizable/request-history.ts';
import type { ShownState } from '../../../src/linearizable/core/key-agreement.ts';
import type { Leadership, LedKey } from '../../../src/linearizable/core/leadership.ts';
import type { AcceptorCall, AcceptorResponse } from '../../../src/replica/core/acceptor.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { type ConsensusBug, scenariosOfBugs } from './consensus-bugs.ts';
import { Lineage } from './lineage.ts';
import type { ClientOperation, OperationResult } from './operations.ts';
import { drawJointReadWeather, drawWeather, type Weather } from './weather.ts';

/** The key's acceptors. All nodes agree on one numbered sequence of layouts. */
export interface Layout {
  readonly number: number;
  readonly step: 'settled' | 'copy' | 'joint' | 'cleanup';
  readonly groups: AcceptorGroups;
}

export interface AcceptorState {
  /** The replica ID of the acceptor's store. */
  readonly store: number;
  /** The number of the acceptor's current layout. */
  layout: number;
  promise: PartitionPromise;
  record: LinearizableRecord | undefined;
  /** See `HeldRecord`. 0 means no corruption. */
  corruptionId: number;
  /** The request history. */
  evicted: readonly AppliedRequest[];
  gaps: readonly HistoryGap[];
}

interface QueuedChange {
  readonly change: Partial<AcceptorState>;
  readonly stored: (() => void) | undefined;
}

export interface TimedState extends ShownState {
  /** The step at which the acceptor had this state. */
  readonly step: number;
}

/** A caller that is waiting for responses from the acceptors. */
export interface Wait {
  /** The stores of the acceptors that responded successfully. */
  readonly answered: Set<number>;
  readonly shown: TimedState[];
  readonly isEnough: (has: (acceptor: number) => boolean) => boolean;
  readonly countsCorrupt: boolean;
  /** The request ID that the acceptors look up in their histories. */
  readonly recalls?: Uint8Array | undefined;
  /** Set if the caller is waiting for a write of this key to finish instead of for responses. */
  readonly key: LedKey | undefined;
  /** Called once. */
  readonly end: (shown: readonly ShownState[] | undefined) => void;
}

export interface Node {
  readonly index: number;
  isUp: boolean;
  /** Incremented on each restart. */
  process: number;
  /** The process's view of its state, including queued disk writes. */
  held: AcceptorState;
  disk: AcceptorState;
  queue: QueuedChange[];
  lead: Leadership | undefined;
  isTakingRound: boolean;
  greatestRound: number;
  waits: Set<Wait>;
  /** The requests that the node has applied. Used only by a planted bug. */
  remembered: Set<number>;
}

export interface PromiseCall {
  readonly kind: 'promise';
  readonly round: number;
  readonly leader: Leader;
}

export interface CallMessage {
  readonly kind: 'call';
  readonly from: Node;
  readonly process: number;
  readonly to: Node;
  readonly store: number;
  /** The layout that routed the call. */
  readonly layout: number;
  readonly call: AcceptorCall | PromiseCall;
  /** Set only for writes. */
  readonly record: LinearizableRecord | undefined;
  /** `undefined` if no response is expected. */
  readonly wait: Wait | undefined;
  /** Makes the acceptor ignore its promise. Used only by a planted bug. */
  readonly isForced: boolean;
}

export type Response =
  | AcceptorResponse
  /** The acceptor has this newer layout. */
  | { readonly kind: 'wrong-layout'; readonly layout: number };

export type Message =
  | CallMessage
  | {
      readonly kind: 'answer';
      readonly to: Node;
      readonly process: number;
      readonly wait: Wait;
      readonly response: Response;
      readonly shown: TimedState;
    }
  | { readonly kind: 'damage'; readonly to: Node; readonly acceptor: number; readonly corruptionId: number }
  | {
      readonly kind: 'request';
      readonly to: Node;
      readonly operation: ClientOperation;
      readonly attempt: number;
    }
  | {
      readonly kind: 'response';
      readonly operation: ClientOperation;
      readonly attempt: number;
      readonly result: OperationResult;
    };

export type Trace = (line: string) => void;

export interface Counts {
  rounds: number;
  /** Tombstones collected by an acceptor. */
  collected: number;
  /** Corrupt records rewritten. */
  repaired: number;
  changes: number;
  /** Reads served without the leader. */
  quorumReads: number;
}

export type JointReadCounts = Record<'all' | 'duringChanges' | 'afterLostDisks', number>;

export class World {
  readonly lineage: Lineage = new Lineage();
  readonly random: SeededRandom;
  readonly bug: ConsensusBug | undefined;
  readonly trace: Trace | undefined;
  readonly weather: Weather;
  readonly nodes: readonly Node[];
  readonly layouts: Layout[];
  readonly counts: Counts = { rounds: 0, collected: 0, repaired: 0, changes: 0, quorumReads: 0 };
  /** The joint reads that succeeded. */
  readonly jointReads: JointReadCounts = { all: 0, duringChanges: 0, afterLostDisks: 0 };
  readonly messages: Message[] = [];
  /** Messages delayed until a later step. */
  readonly late: { readonly at: number; readonly message: Message }[] = [];
  /** Maps each revision to its write number. 0 means that the key was never written. */
  readonly writeOf: Map<number, number> = new Map([[0, 0]]);
  /** A revision that was assigned to two writes. */
  repeatedRevision: number | undefined;
  /** The number of the layout under which every acceptor has the data that it needs. */
  swept = 0;
  /** The target replica set. */
  wanted: readonly number[];
  step = 0;
  /** The current network partition. If `other` is undefined, `one` is isolated from all nodes. */
  #cut: { readonly one: Node; readonly other: Node | undefined } | undefined;
  #stores: number;
  #corruptionIds = 0;

  constructor(seed: number, bug: ConsensusBug | undefined, trace: Trace | undefined, readsJointly: boolean) {
    this.random = new SeededRandom(seed);
    this.bug = bug;
    this.trace = trace && ((line) => trace(`${this.step} ${line}`));
    const draw = readsJointly ? drawJointReadWeather : drawWeather;
    this.weather = draw(this.random, bug && scenariosOfBugs[bug]);
    const { nodes, copies } = this.weather;
    this.#stores = nodes;
    this.nodes = Array.from({ length: nodes }, (_, index) => newNode(index, newAcceptor(index + 1)));
    this.wanted = this.nodes.slice(0, copies).map(({ index }) => index);
    this.layouts = [{ number: 0, step: 'settled', groups: [this.wanted.map((index) => index + 1)] }];
  }

  chance(probability: number): boolean {
    return this.random.next() < probability * 0x1_0000_0000;
  }

  /** Sends a message, which may be lost or duplicated. */
  send(message: Exclude<Message, { readonly kind: 'request' | 'response' }>): void {
    const { loss, twice, theme } = this.weather;
    if (message.kind === 'call' && message.call.kind === 'write' && theme === 'stragglers') {
      if (this.chance(0.5)) this.late.push({ at: this.step + 40 + this.random.below(200), message });
    }
    const isCut = message.kind === 'call' && this.#isCut(message.from, message.to);
    if (isCut || this.chance(loss)) return;
    this.messages.push(message);
    if (this.chance(twice)) this.messages.push(message);
  }

  get newestLayout(): Layout {
    return this.layouts.at(-1) as Layout;
  }

  layoutOf({ held }: Node): Layout {
    return this.layouts[held.layout] as Layout;
  }

  /** Partitions two nodes, isolates one node, or heals the partition. */
  changeCut(): void {
    const { cuts } = this.weather;
    if (this.#cut !== undefined) {
      if (this.chance(0.02)) this.#cut = undefined;
    } else if (this.chance(cuts)) {
      const [one, other] = [this.random.pick(this.nodes), this.random.pick(this.nodes)];
      const isAlone = one === other || this.random.percent(50);
      this.#cut = { one, other: isAlone ? undefined : other };
      this.trace?.(`node ${one.index} is cut off from ${isAlone ? 'all' : `node ${other.index}`}`);
    }
  }

  #isCut(from: Node, to: Node): boolean {
    if (this.#cut === undefined) return false;
    const { one, other } = this.#cut;
    return (from === one && to === (other ?? to)) || (to === one && from === (other ?? from));
  }

  /** Records that a write with this revision was sent to the acceptors. */
  noteRevision(revision: number, write: number): void {
    const known = this.writeOf.get(revision);
    if (known !== undefined && known !== write) this.repeatedRevision ??= revision;
    this.writeOf.set(revision, write);
  }

  /** Returns `undefined` if the store is lost. */
  nodeWith(store: number): Node | undefined {
    return this.nodes.find(({ held }) => held.store === store);
  }

  newStore(): number {
    return ++this.#stores;
  }

  newCorruption(): number {
    return ++this.#corruptionIds;
  }

  /** Applies a change in memory immediately, queues it for the disk, and calls `stored` once it is durable. */
  change(node: Node, change: Partial<AcceptorState>, stored?: () => void): void {
    this.enqueue(node, change, stored);
    if (!this.chance(this.weather.diskLag)) this.flush(node, node.queue.length);
  }

  /** Like `change`, but never flushes. A flush runs callbacks, which must not interrupt a step that has more changes to queue. */
  enqueue(node: Node, change: Partial<AcceptorState>, stored?: () => void): void {
    Object.assign(node.held, change);
    node.queue.push({ change, stored });
  }

  flush(node: Node, count: number): void {
    const flushed = node.queue.splice(0, count);
    for (const { change } of flushed) Object.assign(node.disk, change);
    for (const { stored } of flushed) stored?.();
  }
}

export function newAcceptor(store: number): AcceptorState {
  return { store, layout: 0, promise: noPromise, record: undefined, corruptionId: 0, evicted: [], gaps: [] };
}

function newNode(index: number, acceptor: AcceptorState): Node {
  return {
    index,
    isUp: true,
    process: 1,
    held: acceptor,
    disk: { ...acceptor },
    queue: [],
    lead: undefined,
    isTakingRound: false,
    greatestRound: 0,
    waits: new Set(),
    remembered: new Set(),
  };
}

export const keyName = 'key';

export function recordText(record: LinearizableRecord | undefined): string {
  if (record === undefined) return 'nothing';
  const what = record.value === undefined ? 'deletion' : 'value';
  return `${what} ${stampText(record.stamp)} (revision ${stampText(record.revision)})`;
}

export function stampText(stamp: number): string {
  return `${Math.floor(stamp / 2 ** 26)}.${stamp % 2 ** 26}`;
}
