/**
 * A randomized model of vector clock compaction (repair/core/complete-history.ts). The three replicas of one key repeatedly crash
 * and lose their disks. A fourth node keeps hints for them, and creates versions while all three are down.
 *
 * Explicit sets of writes track what each state has seen. A compacted entry may cover only writes that were seen or no longer exist
 * anywhere. Otherwise a merge drops an unseen version, and the record differs from the sets.
 *
 * Assumptions: a message arrives within one grace period or never. Only one replica loses its disk between full syncs. Acknowledged
 * writes are on stable storage. The fourth node keeps its disk.
 */

import { crc32 } from 'node:zlib';
import { equalBytes } from '../../src/core/bytes.ts';
import {
  allWrites,
  covers,
  type Dot,
  dotText,
  sameDot,
  type VectorClock,
} from '../../src/core/causality/clocks.ts';
import { decideWrite } from '../../src/core/causality/coordinated-write.ts';
import { type CausalContext, contextOf, emptyContext } from '../../src/core/causality/record.ts';
import { decodeContext, encodeContext } from '../../src/core/causality/record-codec.ts';
import type { Causality, WriteIntent } from '../../src/core/causality/write-intent.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import {
  absent,
  fallbackNode,
  graceMs,
  HistoryReplicas,
  type Node,
  replicas as primaries,
  type State,
  type Trace,
} from './history-replicas.ts';
import type { HistoryRules } from './history-rules.ts';
import { setText, writesMax } from './record-specification.ts';

export interface HistoryRun {
  readonly violation: string | undefined;
  /** The number of compactions. A run without any proves nothing. */
  readonly closed: number;
}

export function runHistoryModel(seed: number, rules: HistoryRules, trace?: Trace): HistoryRun {
  const model = new HistoryModel(seed, rules, trace);
  try {
    return model.play();
  } catch (error) {
    if (!String(error).includes('assertion failed')) throw error;
    trace?.(String(error));
    return { violation: String(error), closed: model.closed };
  }
}

const binding = new Uint8Array(8);

interface Message {
  readonly to: number;
  readonly state: State;
  readonly untilMs: number;
  readonly write: number | undefined;
}

interface Compared {
  readonly from: Node;
  readonly to: Node;
  readonly startedAtMs: number;
  readonly processes: readonly [object, object];
  exchanged: boolean;
}

interface Reader {
  token: Uint8Array | undefined;
  past: number;
}

class HistoryModel {
  readonly #random: SeededRandom;
  readonly #replicas: HistoryReplicas;
  readonly #readers: Reader[] = [0, 1, 2].map(() => ({ token: undefined, past: 0 }));
  #messages: Message[] = [];
  #exchanges: Compared[] = [];
  #forgetter: number | undefined;
  /** If set, writes are sent only this way. */
  #only: 'message' | 'hint' | undefined;
  /** Crashes per 100 steps. A low rate lets processes live long enough to compact epochs. */
  readonly #faults: number;
  readonly #isTransfer: number;
  readonly #syncs: number;
  /** The percentage of steps that follow a large time jump. */
  readonly #jumps: number;
  readonly #loses: number;
  readonly #compares: number;

  constructor(seed: number, rules: HistoryRules, trace: Trace | undefined) {
    this.#random = new SeededRandom(seed);
    const policy = this.#random.percent(10) ? 'last-write-wins' : 'siblings';
    this.#replicas = new HistoryReplicas(policy, rules, trace);
    this.#faults = this.#random.pick([2, 4, 8]);
    this.#isTransfer = this.#random.pick([2, 30, 60]);
    this.#jumps = this.#random.pick([3, 15]);
    this.#syncs = this.#random.pick([10, 80]);
    this.#loses = this.#random.pick([0, 0, 25]);
    this.#compares = this.#random.pick([15, 60, 100]);
  }

  get closed(): number {
    return this.#replicas.closed;
  }

  play(): HistoryRun {
    const replicas = this.#replicas;
    const steps = this.#random.between(60, 260);
    for (let step = 0; step < steps && replicas.violation === undefined; step++) {
      this.#pass(this.#random.below(this.#random.percent(this.#jumps) ? graceMs : 12));
      this.#step();
    }
    if (replicas.violation === undefined) this.#end();
    return { violation: replicas.violation, closed: replicas.closed };
  }

  #step(): void {
    const dice = this.#random.below(100);
    if (dice < 16) this.#write(this.#random.pick(this.#replicas.nodes));
    else if (dice < 30) this.#deliver();
    else if (dice < 45) this.#read();
    else if (dice < 66) this.#readAndRepair();
    else if (dice < 68) this.#level();
    else if (dice > 95) this.#forgetOwnWrite(this.#replica());
    else if (dice < 68 + this.#faults) this.#replicas.crashNode(this.#replica());
    else if (dice < 68 + this.#faults * 1.5) this.#loseDisk(this.#replica());
  }

  #pass(ms: number): void {
    const replicas = this.#replicas;
    replicas.nowMs += ms;
    this.#messages = this.#messages.filter(({ untilMs }) => untilMs >= replicas.nowMs);
    for (const each of [...this.#exchanges]) if (this.#random.percent(this.#compares)) this.#goOn(each);
    for (const node of replicas.nodes) {
      if (this.#random.percent(this.#syncs / 2)) replicas.sync(node);
      if (this.#random.percent(this.#isTransfer)) this.#handOver(node);
      if (this.#random.percent(70)) this.#compare(node, this.#random.pick(replicas.nodes));
      replicas.advance(node);
      if (node.index !== fallbackNode && this.#random.percent(10)) replicas.close(node);
    }
  }

  // ---- Clients ----

  #write(node: Node): void {
    const replicas = this.#replicas;
    const { specification } = replicas;
    const write = specification.writes.length;
    if (write >= writesMax) return;
    const reader = this.#random.pick(this.#readers);
    const how = this.#random.pick(['context', 'context', 'overwrite', 'add-sibling'] as const);
    const context = this.#contextOf(reader);
    const causality: Causality =
      how === 'context' ? { kind: 'context', context } : { kind: 'blind', mode: how };
    const intent: WriteIntent = {
      kind: 'write',
      value: this.#random.percent(15) ? undefined : Uint8Array.of(write),
      causality,
      expiry: { kind: 'never' },
      requestId: undefined,
    };
    const isFallback = node.index === fallbackNode;
    // A fallback node has no record of the key, and opens a new epoch for each write.
    const local = isFallback ? absent : node.state;
    const decision = decideWrite(local.record, intent, {
      bucket: { conflictPolicy: replicas.policy, siblingsMax: 100 },
      own: replicas.own(node),
      nowMicros: replicas.nowMs,
      // A fallback node has no peers to fetch from, and a replica's fetch may have failed.
      peers: !isFallback && write % 3 > 0 ? 'unread' : 'asked',
      tick: (after: number) => Math.max(after + 1, replicas.nowMs * 1_000 + write),
    });
    if (decision.kind !== 'write') {
      // The replica fetches the record from its peers.
      if (!isFallback)
        for (const peer of replicas.nodes) if (peer !== node) replicas.receive(node, peer.state);
      return;
    }
    const { dot, record } = decision;
    const made = record.versions.find((version) => sameDot(version.dot, dot));
    const past =
      how === 'context'
        ? this.#pastOf(decision.context, reader, local.record?.clock ?? [])
        : how === 'overwrite'
          ? local.seen
          : 0;
    replicas.dots.push(dot);
    replicas.begin(write);
    const order = [dot.replica, dot.epoch, dot.counter] as const;
    const writtenAt = made?.writtenAt ?? 0;
    const specified = { request: write, past, named: past, recorded: past, sight: write, order, writtenAt };
    const sets = specification.write(local, specified, 0);
    replicas.notify(`n${node.index} creates write ${write} = ${dotText(dot)}, having seen ${setText(past)}`);
    if (isFallback) {
      const state = replicas.stateOf(record, sets);
      for (const to of primaries) node.hints.push({ to, state });
      for (const at of [0, 1]) replicas.acknowledge(write, at);
    } else {
      replicas.store(node, replicas.closedRecord(node, record), sets);
      for (const to of primaries) if (to !== node.index) this.#send(node, to, node.state, write);
      if (this.#only === undefined && this.#random.percent(this.#syncs)) replicas.sync(node);
    }
    if (this.#random.percent(50)) {
      reader.token = encodeContext(decision.context, binding, crc32);
      reader.past = past | (1 << write);
    }
  }

  #contextOf({ token }: Reader): CausalContext {
    if (token === undefined) return emptyContext;
    const decoded = decodeContext(token, binding, crc32);
    if (decoded.kind === 'invalid') throw new Error(decoded.problem);
    return decoded.context;
  }

  /** Returns the writes that the reader saw and the context covers. Compacted epochs cover only the writes in `known`. */
  #pastOf({ clock, dots }: CausalContext, reader: Reader, known: VectorClock): number {
    const closed = clock.filter(({ counter }) => counter === allWrites);
    const open = clock.filter(({ counter }) => counter !== allWrites);
    let past = 0;
    for (const [write, dot] of this.#replicas.dots.entries()) {
      const isNamed =
        covers(open, dot) ||
        dots.some((single: Dot) => covers([single], dot)) ||
        (covers(closed, dot) && covers(known, dot));
      if (isNamed && reader.past & (1 << write)) past |= 1 << write;
    }
    return past;
  }

  #read(): void {
    const reader = this.#random.pick(this.#readers);
    const { state } = this.#replica();
    reader.token = encodeContext(contextOf(state.record), binding, crc32);
    reader.past = state.seen;
  }

  #readAndRepair(): void {
    const [one, other] = [this.#replica(), this.#replica()];
    if (one === other || one.state.record === undefined) return;
    this.#replicas.receive(other, one.state);
    this.#send(other, one.index, other.state, undefined);
    this.#send(other, this.#replica().index, other.state, undefined);
  }

  // ---- Messages and hints ----

  #send(from: Node, to: number, state: State, write: number | undefined): void {
    const replicas = this.#replicas;
    const target = replicas.nodes[to] as Node;
    const dice = { message: 50, hint: 80, any: this.#random.below(100) + this.#loses }[this.#only ?? 'any'];
    if (dice < 45) {
      replicas.receive(target, state);
      if (this.#random.percent(80)) replicas.sync(target);
    } else if (dice < 65) {
      this.#messages.push({ to, state, untilMs: replicas.nowMs + this.#random.below(graceMs), write });
    } else if (dice < 90 && write !== undefined) {
      // Either the coordinator keeps a hint, or a fallback node keeps one that counts toward the consistency level.
      const keeper = this.#random.percent(50) ? from : (replicas.nodes[fallbackNode] as Node);
      keeper.hints.push({ to, state });
      if (keeper !== from) replicas.acknowledge(write, to);
    }
  }

  #deliver(): void {
    const message = this.#messages[this.#random.below(this.#messages.length)];
    if (message === undefined) return;
    // Some messages are delivered again.
    if (this.#random.percent(80)) this.#messages = this.#messages.filter((each) => each !== message);
    this.#replicas.receive(this.#replicas.nodes[message.to] as Node, message.state);
  }

  #handOver(node: Node): void {
    const hint = node.hints[this.#random.below(node.hints.length)];
    if (hint === undefined) return;
    const target = this.#replicas.nodes[hint.to] as Node;
    this.#replicas.receive(target, hint.state);
    this.#replicas.sync(target);
    node.hints = node.hints.filter((each) => each !== hint);
  }

  // ---- Anti-entropy ----

  #compare(from: Node, to: Node): void {
    if (from === to || this.#exchanges.some((each) => each.from === from && each.to === to)) return;
    const processes = [from.process, to.process] as const;
    this.#exchanges.push({ from, to, startedAtMs: this.#replicas.nowMs, processes, exchanged: false });
  }

  #goOn(compared: Compared): void {
    const { from, to, processes, startedAtMs } = compared;
    const isOver = from.process !== processes[0] || to.process !== processes[1];
    if (!isOver && !compared.exchanged) {
      compared.exchanged = true;
      this.#replicas.exchange(from, to);
      if (this.#random.percent(60)) return;
    }
    this.#exchanges = this.#exchanges.filter((each) => each !== compared);
    if (isOver) return;
    this.#replicas.sync(to);
    this.#replicas.compared(from, to, startedAtMs);
  }

  // ---- Faults ----

  /** Makes a replica lose its own write while a message or a hint still carries it. Compaction must not hide such a write. */
  #forgetOwnWrite(node: Node): void {
    const survives = this.#random.pick(['message', 'hint'] as const);
    this.#only = survives;
    this.#write(node);
    this.#only = undefined;
    this.#replicas.crashNode(node);
    this.#write(node);
  }

  #loseDisk(node: Node): void {
    if (this.#forgetter !== undefined && this.#forgetter !== node.index) return;
    this.#forgetter = node.index;
    // A peer may have just received writes that only this node had.
    if (this.#random.percent(50)) this.#replicas.exchange(node, this.#replica());
    this.#replicas.loseDisk(node, this.#random.percent(50));
  }

  /** Runs anti-entropy between all pairs. */
  #level(): void {
    const { nodes } = this.#replicas;
    for (let round = 0; round < 3; round++) {
      for (const one of primaries) {
        for (const other of primaries) {
          if (one !== other) this.#replicas.exchange(nodes[one] as Node, nodes[other] as Node);
        }
      }
    }
    this.#forgetter = undefined;
  }

  /** Stops the faults, delivers everything in flight and syncs all replicas. */
  #end(): void {
    const replicas = this.#replicas;
    const { nodes, specification } = replicas;
    for (const { to, state } of this.#messages) replicas.receive(nodes[to] as Node, state);
    for (const node of nodes) while (node.hints.length > 0) this.#handOver(node);
    this.#level();
    const first = (nodes[0] as Node).state;
    for (const replica of primaries) {
      const { bytes } = (nodes[replica] as Node).state;
      if (bytes === first.bytes) continue;
      if (bytes === undefined || first.bytes === undefined || !equalBytes(bytes, first.bytes))
        replicas.report(`n0 and n${replica} do not converge`);
    }
    const lost = specification.lost(first.held);
    const reappeared = specification.reappeared(first.held);
    if (lost !== 0) replicas.report(`acknowledged writes ${setText(lost)} are lost`);
    if (reappeared !== 0) replicas.report(`superseded writes ${setText(reappeared)} reappeared`);
  }

  #replica(): Node {
    return this.#replicas.nodes[this.#random.pick(primaries)] as Node;
  }
}
