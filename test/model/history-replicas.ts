/** The nodes of the compaction model (history-model.ts), with their actual and expected state. */

import { crc32 } from 'node:zlib';
import { equalBytes } from '../../src/core/bytes.ts';
import { type Dot, dotText, type OwnReplica, sameDot } from '../../src/core/causality/clocks.ts';
import type { VersionedRecord } from '../../src/core/causality/record.ts';
import { decodeRecord, encodeRecord } from '../../src/core/causality/record-codec.ts';
import { receiveRecord } from '../../src/core/causality/request-memory.ts';
import { replicaId } from '../../src/core/identity.ts';
import type { ConflictPolicy } from '../../src/core/layout/bucket.ts';
import { CompleteHistory, type ReportedStore } from '../../src/repair/core/complete-history.ts';
import type { HistoryRules } from './history-rules.ts';
import { nothing, RecordSpecification, type SetState, setText } from './record-specification.ts';

/** A message arrives within this time or never. */
export const graceMs = 500;
export const replicas: readonly number[] = [0, 1, 2];
/** The node that keeps hints for the replicas. */
export const fallbackNode = 3;

export type Trace = (line: string) => void;

/** An actual record and its expected contents. */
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
  /** The in-memory state, which may not be on disk yet. */
  state: State;
  stored: State;
  hints: Hint[];
  history: CompleteHistory;
  /** The last exchange with each peer, for the planted bugs that reuse it. */
  told: Map<string, ReportedStore>;
  /** Identifies the current process. Exchanges don't survive a restart. */
  process: object;
}

export class HistoryReplicas {
  readonly policy: ConflictPolicy;
  readonly specification: RecordSpecification;
  readonly nodes: readonly Node[];
  readonly dots: Dot[] = [];
  nowMs = 1;
  /** The number of compactions. */
  closed = 0;
  violation: string | undefined;
  readonly #rules: HistoryRules;
  readonly #trace: Trace | undefined;
  /** The nodes that hold each unacknowledged write. */
  readonly #copies = new Map<number, Set<number>>();
  /** Stores that every member rejects permanently. */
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

  notify(line: string): void {
    this.#trace?.(`${this.nowMs} ${line}`);
  }

  report(violation: string): void {
    this.violation ??= violation;
    this.notify(`VIOLATION ${violation}`);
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
    this.notify(`n${node.index} receives ${setText(incoming.held)}, holds ${setText(sets.held)}`);
  }

  /** Syncs the records of two nodes. The fallback node shares only other keys with the replicas. */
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

  /** Starts counting the copies of a write. */
  begin(write: number): void {
    this.#copies.set(write, new Set());
  }

  /** Counts a copy on a replica's stable storage or in a hint for that replica. The second copy acknowledges the write. */
  acknowledge(write: number, at: number): void {
    const copies = this.#copies.get(write);
    if (copies === undefined || copies.add(at).size < 2) return;
    this.#copies.delete(write);
    this.specification.acknowledged |= 1 << write;
  }

  // ---- Epochs ----

  /** Advances the node's knowledge of its peers' histories. */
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
    const { waitsForOwnHints, comparesWithAll, treatsLiveStoresAsLost } = this.#rules;
    const peers = this.nodes.filter((peer) => peer !== node).map(({ index }) => String(index));
    node.history.isStoreOf(String(node.index), node.replica, node.epoch);
    node.history.advance(this.nowMs, comparesWithAll ? peers : peers.slice(0, 1), {
      keepsHints: waitsForOwnHints && node.hints.length > 0,
      lost: treatsLiveStoresAsLost ? this.nodes.map(({ replica }) => replica) : this.#lost,
    });
  }

  /** Records a successful exchange between two nodes. */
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

  /** Compacts the record, as the background pass does for keys without writes. */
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
      this.notify(`n${node.index} compacts epochs: ${closed.clock.map(dotText).join(' ')}`);
    }
    return closed;
  }

  #newHistory(): CompleteHistory {
    return new CompleteHistory({ graceMs: this.#rules.waitsForMessages ? graceMs : 0 });
  }

  // ---- Faults ----

  crashNode(node: Node): void {
    this.notify(`n${node.index} crashes and holds ${setText(node.stored.held)}`);
    node.state = node.stored;
    node.epochFloor = node.epoch + 1;
    this.#restart(node);
  }

  /** If `isGivenUp` is true, a different node replaces this one. */
  loseDisk(node: Node, isGivenUp: boolean): void {
    this.notify(`n${node.index} loses its disk`);
    if (isGivenUp) this.#lost.push(node.replica);
    node.replica = ++this.#ids;
    node.epoch = 0;
    node.epochFloor = 0;
    node.state = absent;
    node.stored = absent;
    node.hints = [];
    // Unacknowledged writes lose their copy on this node.
    for (const copies of this.#copies.values()) copies.delete(node.index);
    this.#restart(node);
  }

  #restart(node: Node): void {
    node.process = {};
    node.history = this.#newHistory();
    node.told = new Map();
  }
}
