/** Linearizable keys in miniature, with one ballot for each partition and one record for each key. A counter replaces the election. */

import type { Attempt } from '../../../src/core/linearizable/linearizable-record.ts';
import { emptyStatus, type Status } from '../../../src/transaction/core/status-record.ts';
import type { Content, Outcome } from '../../checkers/strictly-serializable.ts';
import type { ModelNode, Task, World } from './world.ts';

export interface KeyValue {
  readonly content: Content;
  /** The content that the lease key must have. */
  readonly lease: string | undefined;
}

export interface KeyRecord extends KeyValue {
  readonly stamp: number;
  readonly revision: number;
  readonly intent:
    | { readonly attempt: Attempt; readonly stamp: number; readonly staged: KeyValue | undefined }
    | undefined;
  /** Used only by status records. */
  readonly status: Status;
  /** The outcomes of the requests that wrote the key without a transaction. */
  readonly requests: Readonly<Record<number, Outcome>>;
}

/** Returns the new records, or the same array to write nothing. */
export type Change = (states: readonly KeyRecord[], stamp: number) => readonly KeyRecord[];

interface Store {
  promised: number;
  readonly records: Map<string, KeyRecord>;
}

interface Term {
  readonly ballot: number;
  lastStamp: number;
  readonly latest: Map<string, KeyRecord>;
  readonly committed: Set<KeyRecord>;
}

const absent: KeyRecord = {
  stamp: 0,
  revision: 0,
  content: undefined,
  lease: undefined,
  intent: undefined,
  status: emptyStatus,
  requests: {},
};

export class Partition {
  readonly #world: World;
  readonly #stores: ReadonlyMap<ModelNode, Store>;
  /** The term of each process that considers itself the leader. */
  readonly #terms = new Map<object, Term>();
  #ballots = 0;
  #leader: ModelNode | undefined;

  constructor(world: World) {
    this.#world = world;
    this.#stores = new Map(world.nodes.map((node) => [node, { promised: 0, records: new Map() }]));
  }

  /** Returns the node that requests are sent to. */
  leader(): ModelNode {
    const world = this.#world;
    if (!this.#leader?.isUp || world.fails('election')) this.#leader = world.random.pick(world.nodes);
    return this.#leader;
  }

  /** Returns the record that the node would build on as the leader. */
  latest(node: ModelNode, key: string): KeyRecord | undefined {
    return this.#terms.get(node.process)?.latest.get(key);
  }

  held(node: ModelNode, key: string): KeyRecord {
    return this.#stores.get(node)?.records.get(key) ?? absent;
  }

  /** Reads a key without its leader. Returns `undefined` unless a majority agrees. */
  *readQuorum(node: ModelNode, key: string): Task<KeyRecord | undefined> {
    const [one, other] = (yield* this.#world.majority(node, (acceptor) => this.held(acceptor, key))) ?? [];
    return one === other ? one : undefined;
  }

  /** Returns the committed records, or `undefined` if the outcome is unknown. Only a planted bug passes several keys. */
  *lead(node: ModelNode, keys: readonly string[], change: Change): Task<readonly KeyRecord[] | undefined> {
    const term = this.#termOf(node);
    for (const key of keys) if (!term.latest.has(key)) yield* this.#recover(node, term, key);
    const states = keys.flatMap((key) => term.latest.get(key) ?? []);
    if (states.length < keys.length) return undefined;
    const stamp = ++term.lastStamp;
    const changed = change(states, stamp);
    // A request that changes nothing rewrites an uncommitted record, or else only confirms the ballot.
    const isSettled = changed === states && states.every((state) => term.committed.has(state));
    const sent = isSettled
      ? []
      : changed.map((state, at) => [keys[at] as string, { ...state, stamp }] as const);
    for (const [key, record] of sent) term.latest.set(key, record);
    const replies = yield* this.#ask(node, term, ({ records }) => {
      for (const [key, record] of sent)
        if ((records.get(key) ?? absent).stamp < stamp) records.set(key, record);
      return true;
    });
    if (replies === undefined) return undefined;
    for (const [, record] of sent) term.committed.add(record);
    return changed;
  }

  #termOf({ process }: ModelNode): Term {
    let term = this.#terms.get(process);
    if (term === undefined) {
      const ballot = ++this.#ballots;
      term = { ballot, lastStamp: ballot * 1_000_000, latest: new Map(), committed: new Set() };
      this.#terms.set(process, term);
    }
    return term;
  }

  *#recover(node: ModelNode, term: Term, key: string): Task<void> {
    const replies = yield* this.#ask(node, term, ({ records }) => records.get(key) ?? absent);
    if (replies === undefined || term.latest.has(key)) return;
    const [one, other] = replies;
    term.latest.set(key, one.stamp > other.stamp ? one : other);
    if (one === other) term.committed.add(one);
  }

  *#ask<Reply>(node: ModelNode, term: Term, act: (store: Store) => Reply): Task<[Reply, Reply] | undefined> {
    const replies = yield* this.#world.majority(node, (acceptor) => {
      const store = this.#stores.get(acceptor) as Store;
      if (store.promised > term.ballot) return undefined;
      store.promised = term.ballot;
      return act(store);
    });
    const stepsDown =
      replies === undefined && this.#terms.get(node.process) === term && this.#world.random.percent(70);
    if (stepsDown) this.#terms.delete(node.process);
    return replies;
  }
}
