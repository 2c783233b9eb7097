/** The state of one run: nodes with their disks, the messages under way, and the layouts that there have been. */

import type { OwnerCall, OwnerResponse } from '../../../src/core/linearizable/acceptor.ts';
import type { ShownState } from '../../../src/core/linearizable/key-agreement.ts';
import type { Leadership, LedKey } from '../../../src/core/linearizable/leadership.ts';
import type { LinearizableRecord } from '../../../src/core/linearizable/linearizable-record.ts';
import type { OwnerGroups } from '../../../src/core/linearizable/owner-groups.ts';
import {
  type Leader,
  noPromise,
  type PartitionPromise,
} from '../../../src/core/linearizable/partition-promise.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { type ConsensusBug, themesOfBugs } from './consensus-bugs.ts';
import type { ClientOperation, OperationResult } from './operations.ts';
import { drawWeather, type Weather } from './weather.ts';

/** Who owns the key. Layouts are one agreed sequence, and this one has the number `number`. */
export interface Layout {
  readonly number: number;
  readonly step: 'settled' | 'copy' | 'both' | 'tidy';
  readonly groups: OwnerGroups;
}

/** What an owner holds. */
export interface OwnerState {
  /** The replica id of its store. */
  readonly store: number;
  /** The number of the layout that it serves by. */
  layout: number;
  promise: PartitionPromise;
  record: LinearizableRecord | undefined;
  /** See `HeldRecord`. 0: none. */
  damage: number;
}

/** A change on its way to the disk, and what happens when it is there. */
interface QueuedChange {
  readonly change: Partial<OwnerState>;
  readonly stored: (() => void) | undefined;
}

/** Somebody who has asked the owners, and waits for their answers. */
export interface Wait {
  /** The store of each owner that has answered as it was asked to. */
  readonly answered: Set<number>;
  readonly shown: ShownState[];
  readonly isEnough: (has: (owner: number) => boolean) => boolean;
  /** Whether an owner with a damaged record has answered. */
  readonly countsCorrupt: boolean;
  /** The wait is for a write of this key to end. Nobody was asked. */
  readonly key: LedKey | undefined;
  /** Called once. */
  readonly end: (shown: readonly ShownState[] | undefined) => void;
}

export interface Node {
  readonly index: number;
  isUp: boolean;
  /** Counts its processes. */
  process: number;
  /** What the process goes by: what is on the disk, and what is queued for it. */
  held: OwnerState;
  disk: OwnerState;
  queue: QueuedChange[];
  lead: Leadership | undefined;
  isTakingRound: boolean;
  /** The greatest round that it has heard of. */
  greatestRound: number;
  waits: Set<Wait>;
  /** Requests that it has applied. For a planted bug. */
  remembered: Set<number>;
}

export interface PromiseCall {
  readonly kind: 'promise';
  readonly round: number;
  readonly leader: Leader;
}

/** What an owner is asked, and by whom. */
export interface CallMessage {
  readonly kind: 'call';
  readonly from: Node;
  readonly process: number;
  readonly to: Node;
  /** The store that the call is meant for. */
  readonly store: number;
  /** The layout by which it was placed. */
  readonly layout: number;
  readonly call: OwnerCall | PromiseCall;
  /** With a write. */
  readonly record: LinearizableRecord | undefined;
  /** `undefined`: nobody waits for an answer. */
  readonly wait: Wait | undefined;
  /** For a planted bug: taken whatever was promised. */
  readonly isForced: boolean;
}

export type Response =
  | OwnerResponse
  /** The owner serves by this newer layout. */
  | { readonly kind: 'wrong-layout'; readonly layout: number };

export type Message =
  | CallMessage
  | {
      readonly kind: 'answer';
      readonly to: Node;
      readonly process: number;
      readonly wait: Wait;
      readonly response: Response;
      readonly shown: ShownState;
    }
  | { readonly kind: 'damage'; readonly to: Node; readonly owner: number; readonly damage: number }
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
  /** Rounds that were taken. */
  rounds: number;
  /** Deletions that an owner has forgotten. */
  collected: number;
  /** Damaged records that were written again. */
  repaired: number;
  /** Changes of owners that were completed. */
  changes: number;
  /** Reads that needed no leader. */
  quorumReads: number;
}

export class World {
  readonly random: SeededRandom;
  readonly bug: ConsensusBug | undefined;
  readonly trace: Trace | undefined;
  readonly weather: Weather;
  readonly nodes: readonly Node[];
  readonly layouts: Layout[];
  readonly counts: Counts = { rounds: 0, collected: 0, repaired: 0, changes: 0, quorumReads: 0 };
  readonly messages: Message[] = [];
  /** Messages that come only at a later step. */
  readonly late: { readonly at: number; readonly message: Message }[] = [];
  /** By revision, the number of the write that has it. 0: the key was never written. */
  readonly writeOf: Map<number, number> = new Map([[0, 0]]);
  /** Two writes have this revision. */
  repeatedRevision: number | undefined;
  /** Under the layout with this number every owner holds what it must hold. */
  swept = 0;
  /** The nodes that are to own the key. */
  wanted: readonly number[];
  step = 0;
  /** `other` missing: `one` reaches nobody. */
  #cut: { readonly one: Node; readonly other: Node | undefined } | undefined;
  #stores: number;
  #damages = 0;

  constructor(seed: number, bug: ConsensusBug | undefined, trace: Trace | undefined) {
    this.random = new SeededRandom(seed);
    this.bug = bug;
    this.trace = trace && ((line) => trace(`${this.step} ${line}`));
    this.weather = drawWeather(this.random, bug && themesOfBugs[bug]);
    const { nodes, copies } = this.weather;
    this.#stores = nodes;
    this.nodes = Array.from({ length: nodes }, (_, index) => newNode(index, newOwner(index + 1)));
    this.wanted = this.nodes.slice(0, copies).map(({ index }) => index);
    this.layouts = [{ number: 0, step: 'settled', groups: [this.wanted.map((index) => index + 1)] }];
  }

  /** True with this probability, from 0 to 1. */
  chance(probability: number): boolean {
    return this.random.next() < probability * 0x1_0000_0000;
  }

  /** The message may be lost here, or come twice. */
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

  /** The layout that a node serves by. */
  layoutOf({ held }: Node): Layout {
    return this.layouts[held.layout] as Layout;
  }

  /** Two nodes, or one and all others, reach each other no more, or all do again. */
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

  /** A write with this revision is on its way to the owners. */
  noteRevision(revision: number, write: number): void {
    const known = this.writeOf.get(revision);
    if (known !== undefined && known !== write) this.repeatedRevision ??= revision;
    this.writeOf.set(revision, write);
  }

  /** `undefined`: the store is lost. */
  nodeWith(store: number): Node | undefined {
    return this.nodes.find(({ held }) => held.store === store);
  }

  newStore(): number {
    return ++this.#stores;
  }

  newCorruption(): number {
    return ++this.#damages;
  }

  /** Queues a change for the node's disk, and does `stored` when it is there. The node goes by it at once. */
  change(node: Node, change: Partial<OwnerState>, stored?: () => void): void {
    Object.assign(node.held, change);
    node.queue.push({ change, stored });
    if (!this.chance(this.weather.diskLag)) this.flush(node, node.queue.length);
  }

  /** Brings the oldest changes to the disk. */
  flush(node: Node, count: number): void {
    const flushed = node.queue.splice(0, count);
    for (const { change } of flushed) Object.assign(node.disk, change);
    for (const { stored } of flushed) stored?.();
  }
}

export function newOwner(store: number): OwnerState {
  return { store, layout: 0, promise: noPromise, record: undefined, damage: 0 };
}

function newNode(index: number, owner: OwnerState): Node {
  return {
    index,
    isUp: true,
    process: 1,
    held: owner,
    disk: { ...owner },
    queue: [],
    lead: undefined,
    isTakingRound: false,
    greatestRound: 0,
    waits: new Set(),
    remembered: new Set(),
  };
}

/** The name of the only key. */
export const keyName = 'key';

/** For traces. */
export function recordText(record: LinearizableRecord | undefined): string {
  if (record === undefined) return 'nothing';
  const what = record.value === undefined ? 'deletion' : 'value';
  return `${what} ${stampText(record.stamp)} (revision ${stampText(record.revision)})`;
}

export function stampText(stamp: number): string {
  return `${Math.floor(stamp / 2 ** 26)}.${stamp % 2 ** 26}`;
}
