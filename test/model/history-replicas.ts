/**
 * The nodes of the model about closed epochs (history-model.ts): what each holds of the key, what it should hold, and which epochs it
 * closes.
 */

import { crc32 } from 'node:zlib';
import { equalBytes } from '../../src/core/bytes.ts';
import { type Dot, dotText, type OwnReplica, sameDot } from '../../src/core/causality/clocks.ts';
import type { VersionedRecord } from '../../src/core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../../src/core/causality/record-codec.ts';
import { receiveRecord } from '../../src/core/causality/request-memory.ts';
import { replicaId } from '../../src/core/identity.ts';
import type { ConflictPolicy } from '../../src/core/layout/bucket.ts';
import { CompleteHistory, type ToldStore } from '../../src/core/repair/complete-history.ts';
import type { HistoryRules } from './history-rules.ts';
import { nothing, RecordSpecification, type SetState, setText } from './record-specification.ts';

/** Within which a message arrives, or never. */
export const graceMs = 500;
/** The replicas of the key. */
export const replicas: readonly number[] = [0, 1, 2];
/** The node that keeps hints for them. */
export const fallbackNode = 3;

export type Trace = (line: string) => void;

/** A record as bytes say it, and what it should say. */
export interface State extends SetState {
  readonly bytes: Uint8Array | undefined;
  readonly record: VersionedRecord | undefined;
}
export const absent: State = { ...nothing, bytes: undefined, record: undefined };

interface Hint {
  readonly to: number;
  readonly state: State;
}

export interface Node {
  readonly index: number;
  replica: number;
  epoch: number;
  epochFloor: number;
  /** In memory, and perhaps not on the disk yet. */
  state: State;
  stored: State;
  hints: Hint[];
  history: CompleteHistory;
  /** The last comparison with each peer, for the bugs that count it again. */
  told: Map<string, ToldStore>;
  /** A process: comparisons end with it. */
  process: object;
}

export class HistoryReplicas {
  readonly policy: ConflictPolicy;
  readonly specification: RecordSpecification;
  readonly nodes: readonly Node[];
  /** The dot of each write. */
  readonly dots: Dot[] = [];
  nowMs = 1;
  /** How often epochs were closed. */
  closed = 0;
  /** The first promise that was broken. */
  violation: string | undefined;
  readonly #rules: HistoryRules;
  readonly #trace: Trace | undefined;
  /** Where each write is that is not acknowledged yet. */
  readonly #copies = new Map<number, Set<number>>();
  /** Stores that every member refuses for ever. */
  readonly #lost: number[] = [];
  #ids = 10;

  constructor(policy: ConflictPolicy, rules: HistoryRules, trace: Trace | undefined) {
    this.policy = policy;
    this.specification = new RecordSpecification(policy);
    this.#rules = rules;
    this.#trace = trace;
    this.nodes = [...replicas, fallbackNode].map((index) => ({
      index,
      replica: ++this.#ids,
      epoch: 0,
      epochFloor: 0,
      state: absent,
      stored: absent,
      hints: [],
      history: this.#newHistory(),
      told: new Map(),
      process: {},
    }));
  }

  tell(line: string): void {
    this.#trace?.(`${this.nowMs} ${line}`);
  }

  report(violation: string): void {
    this.violation ??= violation;
    this.tell(`VIOLATION ${violation}`);
  }

  writeOf(dot: Dot): number {
    return this.dots.findIndex((each) => sameDot(each, dot));
  }

  own(node: Node): OwnReplica {
    return {
      replica: replicaId(node.replica),
      epochFloor: node.epochFloor,
      nextEpoch: () => ++node.epoch,
    };
  }

  // ---- Records ----

  stateOf(record: VersionedRecord, { seen, held }: SetState): State {
    const bytes = encodeRecord(record, crc32);
    return { bytes, record: decodeRecord(bytes, crc32), seen, held };
  }

  store(node: Node, record: VersionedRecord, sets: SetState): void {
    if (record === node.state.record && sets === node.state) return;
    node.state = this.stateOf(record, sets);
    let held = 0;
    for (const { dot } of record.versions) held |= 1 << this.writeOf(dot);
    if (held === sets.held) return;
    this.report(`n${node.index} holds ${setText(held)}, and should hold ${setText(sets.held)}`);
  }

  receive(node: Node, incoming: State): void {
    if (incoming.record === undefined) return;
    const { state } = node;
    if (state.bytes !== undefined && equalBytes(state.bytes, incoming.bytes as Uint8Array)) return;
    const merged = receiveRecord(state.record, incoming.record, this.policy, this.own(node));
    const sets = state.record === undefined ? incoming : this.specification.merge(state, incoming);
    this.store(node, merged, sets);
    this.tell(`n${node.index} receives ${setText(incoming.held)}, holds ${setText(sets.held)}`);
  }

  /** Two nodes compare their records. The stand-in shares other keys with them, and none of this one. */
  exchange(from: Node, to: Node): void {
    if (from.index === fallbackNode || to.index === fallbackNode) return;
    this.receive(from, to.state);
    this.sync(from);
    this.receive(to, from.state);
    this.sync(to);
  }

  sync(node: Node): void {
    if (node.stored === node.state) return;
    node.stored = node.state;
    for (const write of this.#copies.keys()) {
      if (node.stored.seen & (1 << write)) this.acknowledge(write, node.index);
    }
  }

  /** The write waits for its acknowledgement. */
  begin(write: number): void {
    this.#copies.set(write, new Set());
  }

  /** Two homes have it on stable storage, or a hint for one of them is. */
  acknowledge(write: number, at: number): void {
    const copies = this.#copies.get(write);
    if (copies === undefined || copies.add(at).size < 2) return;
    this.#copies.delete(write);
    this.specification.acknowledged |= 1 << write;
  }

  // ---- Epochs ----

  /** The node goes on with what it knows of the others' histories. */
  advance(node: Node): void {
    const { countsOldExchanges, comparesOnce } = this.#rules;
    const before = node.history.step;
    this.#advanceOnce(node);
    if (!countsOldExchanges && !(comparesOnce && before === 'hints' && node.history.step === 'records'))
      return;
    for (const [peer, store] of node.told) node.history.compared(peer, Number.POSITIVE_INFINITY, store);
    this.#advanceOnce(node);
  }

  #advanceOnce(node: Node): void {
    const { waitsForOwnHints, comparesWithAll, losesTheLiving } = this.#rules;
    const peers = this.nodes.filter((peer) => peer !== node).map(({ index }) => String(index));
    node.history.isStoreOf(String(node.index), node.replica, node.epoch);
    node.history.advance(this.nowMs, comparesWithAll ? peers : peers.slice(0, 1), {
      keepsHints: waitsForOwnHints && node.hints.length > 0,
      lost: losesTheLiving ? this.nodes.map(({ replica }) => replica) : this.#lost,
    });
  }

  /** A comparison between the two has ended well. */
  compared(from: Node, to: Node, startedAtMs: number): void {
    const { waitsForHints, countsOldExchanges, comparesOnce } = this.#rules;
    const store = {
      replica: to.replica,
      newestEpoch: to.epoch,
      keepsHints: waitsForHints && to.hints.length > 0,
    };
    const peer = String(to.index);
    from.history.compared(peer, startedAtMs, store);
    if (countsOldExchanges || comparesOnce) from.told.set(peer, store);
  }

  /** What a pass over the records does while nobody writes. */
  close(node: Node): void {
    const { record } = node.state;
    if (record !== undefined) this.store(node, this.closedRecord(node, record), node.state);
  }

  closedRecord(node: Node, record: VersionedRecord): VersionedRecord {
    const completeTo = (replica: number): number =>
      !this.#rules.notesBefore && node.history.completeTo(replica) > 0
        ? Math.max(...this.nodes.filter((each) => each.replica === replica).map(({ epoch }) => epoch), 1)
        : node.history.completeTo(replica);
    const closed = this.#rules.close(record, completeTo);
    if (closed !== record) {
      this.closed++;
      this.tell(`n${node.index} closes epochs: ${closed.clock.map(dotText).join(' ')}`);
    }
    return closed;
  }

  #newHistory(): CompleteHistory {
    return new CompleteHistory({ graceMs: this.#rules.waitsForMessages ? graceMs : 0 });
  }

  // ---- Faults ----

  endUncleanly(node: Node): void {
    this.tell(`n${node.index} ends uncleanly, and holds ${setText(node.stored.held)}`);
    node.state = node.stored;
    node.epochFloor = node.epoch + 1;
    this.#restart(node);
  }

  /** `isGivenUp`: another node takes its place, and not the same one. */
  loseDisk(node: Node, isGivenUp: boolean): void {
    this.tell(`n${node.index} loses its disk`);
    if (isGivenUp) this.#lost.push(node.replica);
    node.replica = ++this.#ids;
    node.epoch = 0;
    node.epochFloor = 0;
    node.state = absent;
    node.stored = absent;
    node.hints = [];
    // Writes that wait for an acknowledgement have lost that copy.
    for (const copies of this.#copies.values()) copies.delete(node.index);
    this.#restart(node);
  }

  #restart(node: Node): void {
    node.process = {};
    node.history = this.#newHistory();
    node.told = new Map();
  }
}
