/**
 * A randomized model of one key on three to five replicas that runs Kindred's own decision logic. Messages are lost, duplicated,
 * delayed and reordered. Clients retry through other replicas and send stale contexts. Replicas lose the key or roll back to an
 * older state while they keep their epoch lease.
 *
 * A replica can also lose its request history. In runs without such losses, a read must never return a request that was replaced.
 *
 * Assumptions, which any replicated store needs: an acknowledged write is on at least two replicas, and at most one replica loses
 * data between two full exchanges.
 */

import { crc32 } from 'node:zlib';
import { MalformedError } from '../../src/core/binary.ts';
import { equalBytes } from '../../src/core/bytes.ts';
import {
  covers,
  type Dot,
  dotText,
  HybridClock,
  type OwnReplica,
  sameDot,
  type VectorClock,
} from '../../src/core/causality/clocks.ts';
import { contextOf, type VersionedRecord } from '../../src/core/causality/record.ts';
import {
  decodeContext,
  decodeRecord,
  encodeContext,
  encodeRecord,
} from '../../src/core/causality/record-codec.ts';
import type { RecordChange, RequestHistory } from '../../src/core/causality/request-history.ts';
import type { Causality, WriteIntent } from '../../src/core/causality/write-intent.ts';
import { type ReplicaId, replicaId } from '../../src/core/identity.ts';
import type { ConflictPolicy } from '../../src/core/layout/bucket.ts';
import { memoryHistory } from '../support/fakes/memory-history.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { RecordRules } from './record-rules.ts';
import {
  nothing,
  RecordSpecification,
  type SetState,
  type SpecifiedWrite,
  setText,
  writesMax,
} from './record-specification.ts';

export interface Violation {
  readonly kind:
    | 'acknowledged write lost'
    | 'superseded write reappeared'
    | 'request counted twice'
    | 'replaced request shown'
    | 'dot names two writes'
    | 'replicas do not converge'
    | 'replicas do not stay equal'
    | 'record differs from the explicit sets'
    | 'record cannot be encoded or decoded';
  readonly detail: string;
}

export type Trace = (line: string) => void;

export function runRecordModel(seed: number, rules: RecordRules, trace?: Trace): Violation | undefined {
  const run = new RecordRun(seed, rules, trace);
  try {
    return run.play();
  } catch (error) {
    const isRejected = error instanceof MalformedError || String(error).includes('assertion failed');
    if (!isRejected) throw error;
    trace?.(String(error));
    return { kind: 'record cannot be encoded or decoded', detail: String(error) };
  }
}

/** The contents of a disk or a message: the bytes, the decoded record and the expected sets. */
class State implements SetState {
  readonly bytes: Uint8Array | undefined;
  readonly seen: number;
  readonly held: number;
  #record: VersionedRecord | undefined;

  constructor(bytes: Uint8Array | undefined, sets: SetState) {
    this.bytes = bytes;
    this.seen = sets.seen;
    this.held = sets.held;
  }

  /** Always decoded from the bytes, never taken from the encoder's input. The result is cached because both are immutable. */
  get record(): VersionedRecord | undefined {
    if (this.#record === undefined && this.bytes !== undefined)
      this.#record = decodeRecord(this.bytes, crc32);
    return this.#record;
  }
}

interface Replica {
  readonly index: number;
  requests: RequestHistory;
  /** The writes that have left the replica's record, as a set. */
  remembered: number;
  readonly own: OwnReplica;
  readonly clock: HybridClock;
  readonly skewMicros: number;
  state: State;
  /** An older state to roll back to. */
  older: State;
  epoch: number;
  epochFloor: number;
}

interface Message {
  readonly to: Replica;
  readonly state: State;
  /** The broadcast that this message can acknowledge. */
  readonly broadcast: Broadcast | undefined;
}

/** One attempt to replicate a write at its consistency level. */
interface Broadcast {
  readonly write: number;
  acknowledgements: number;
  isOpen: boolean;
}

interface Request {
  readonly number: number;
  readonly intent: WriteIntent;
  /** The writes that the client had seen. `undefined` means no context, so an overwrite supersedes whatever the replica holds. */
  readonly past: number | undefined;
}

interface Reader {
  token: Uint8Array | undefined;
  past: number;
}

const empty = new State(undefined, nothing);
const binding = new Uint8Array(8);
const recordKey = new Uint8Array(1);
/** Deliberately unsorted, and spread over the full 53-bit range. */
const replicaIds: readonly ReplicaId[] = [
  0x0e_0000_0001, 0x1f_ffff_ffff_ffff, 0x01, 0x0a_bcde_f012, 0x10_0000_0000_0000, 0x0b_0000_0001,
].map(replicaId);
const bodies: readonly Uint8Array[] = Array.from({ length: writesMax + 1 }, (_, i) => Uint8Array.of(i));
const requestIds: readonly Uint8Array[] = Array.from({ length: writesMax + 1 }, (_, i) =>
  new Uint8Array(16).fill(i),
);
/** Replicas must converge within this many full exchanges: one spreads writes, one spreads new epochs, and one finds no change. */
const exchangesMax = 4;

class RecordRun {
  readonly #random: SeededRandom;
  readonly #rules: RecordRules;
  readonly #trace: Trace | undefined;
  readonly #policy: ConflictPolicy;
  readonly #specification: RecordSpecification;
  readonly #replicas: Replica[] = [];
  /** The dot of each write, indexed as in the specification. */
  readonly #dots: Dot[] = [];
  readonly #replicasForget: boolean;
  /** Whether clients reuse a request ID for a different value, as a buggy program might. */
  readonly #idsAreReused: boolean;
  /** A non-replica that accepts writes while the replicas are down. It has no record of the key and stores nothing. */
  readonly #fallbackNode: Replica | undefined;
  readonly #readers: Reader[] = [];
  readonly #requests: Request[] = [];
  readonly #broadcasts: Broadcast[] = [];
  readonly #writeOfDot = new Map<number, number>();
  readonly #acknowledgementsNeeded: number;
  #flying: Message[] = [];
  readonly #delivered: Message[] = [];
  #forgetter: Replica | undefined;
  #nowMicros = 1_000_000_000;
  #violation: Violation | undefined;

  constructor(seed: number, rules: RecordRules, trace: Trace | undefined) {
    const random = new SeededRandom(seed);
    this.#random = random;
    this.#rules = rules;
    this.#trace = trace;
    this.#policy = random.percent(15) ? 'last-write-wins' : 'siblings';
    this.#specification = new RecordSpecification(this.#policy);
    const count = random.between(3, 5);
    this.#acknowledgementsNeeded = random.between(2, count - 1);
    this.#replicasForget = random.percent(60);
    this.#idsAreReused = seed % 8 === 3;
    for (let index = 0; index < count; index++) this.#replicas.push(this.#newReplica(index));
    this.#fallbackNode = seed % 8 === 7 ? this.#newReplica(replicaIds.length - 1) : undefined;
    for (let i = 0; i < 3; i++) this.#readers.push({ token: undefined, past: 0 });
    trace?.(`${count} replicas, ${this.#acknowledgementsNeeded} acknowledge, ${this.#policy}`);
  }

  play(): Violation | undefined {
    const steps = this.#random.between(12, 48);
    for (let step = 0; step < steps && this.#violation === undefined; step++) {
      this.#nowMicros += this.#random.below(1000);
      this.#step();
    }
    if (this.#violation !== undefined) return this.#violation;
    for (const message of this.#flying) this.#deliver(message);
    this.#exchangeAll();
    // Redeliver every message. Some carry writes that a replica has since lost.
    if (this.#random.percent(25)) {
      for (const message of this.#delivered) this.#receive(message.to, message.state);
      this.#exchangeAll();
      this.#checkStaysEqual();
    }
    return this.#violation;
  }

  #step(): void {
    const dice = this.#random.below(100);
    if (dice < 28) this.#putAnew();
    else if (dice < 38) this.#retry();
    else if (dice < 66) this.#fly();
    else if (dice < 80) this.#read();
    else if (dice < 88) this.#readAndRepair();
    else if (dice < 95) this.#forget();
    else this.#exchangeAll();
  }

  #putAnew(): void {
    if (this.#specification.writes.length >= writesMax) return;
    const random = this.#random;
    const number = this.#requests.length;
    if (number >= writesMax) return;
    const reader = random.pick(this.#readers);
    let causality: Causality;
    let past: number | undefined;
    if (random.percent(60)) {
      causality = { kind: 'context', context: this.#contextFrom(reader) };
      past = reader.past;
    } else {
      const mode = random.percent(60) ? 'overwrite' : 'add-sibling';
      causality = { kind: 'blind', mode };
      past = mode === 'overwrite' ? undefined : 0;
    }
    const value = random.percent(15) ? undefined : bodies[number];
    const expiry: WriteIntent['expiry'] = random.percent(10)
      ? { kind: 'at', micros: 5_000_000_000 }
      : { kind: 'keep' };
    const intent: WriteIntent = {
      kind: 'write',
      value,
      causality,
      // A delete has no expiry in the API. With one, its tombstone would stand for a reclaimed value.
      expiry: value === undefined ? { kind: 'never' } : expiry,
      // As in a library's update. Without it, a put that keeps the expiry conflicts with a concurrent delete.
      inheritsExpiry: value !== undefined && expiry.kind === 'keep',
      requestId: random.percent(60) ? requestIds[this.#idOf(number, value)] : undefined,
    };
    const request: Request = { number, intent, past };
    this.#requests.push(request);
    this.#put(request, random.pick(this.#replicas), reader);
  }

  /** Two deletions with the same ID are one request, regardless of the client's intent. */
  #idOf(request: number, value: Uint8Array | undefined): number {
    return this.#idsAreReused && value !== undefined ? request >> 1 : request;
  }

  #retry(): void {
    if (this.#requests.length === 0 || this.#specification.writes.length >= writesMax) return;
    // Prefer recent requests.
    const back = Math.min(this.#random.below(3), this.#requests.length - 1);
    const request = this.#requests[this.#requests.length - 1 - back] as Request;
    if (request.intent.requestId !== undefined)
      this.#put(request, this.#random.pick(this.#replicas), undefined);
  }

  #put(request: Request, primary: Replica, reader: Reader | undefined): void {
    const isFallback = this.#fallbackNode !== undefined && this.#specification.writes.length % 4 === 1;
    const replica = isFallback ? (this.#fallbackNode as Replica) : primary;
    const { state } = replica;
    const local = state.record;
    const decision = this.#rules.decide(local, request.intent, {
      bucket: { conflictPolicy: this.#policy, siblingsMax: 100 },
      own: replica.own,
      nowMicros: this.#nowMicros + replica.skewMicros,
      requests: { memory: replica.requests, recordKey },
      tick: (after) => replica.clock.tick(after),
    });
    if (decision.kind === 'rejected') {
      const isReused = decision.why === 'request-id-reused' && this.#idsAreReused;
      if (isReused) return;
      if (decision.why !== 'must-read') throw new Error(`rejected: ${decision.why}`);
      this.#trace?.(
        `put #${request.number} at r${replica.index}: rejected because the replica is behind the context`,
      );
      return;
    }
    const { record, dot } = decision;
    let write: number;
    let next: State;
    if (decision.kind === 'replayed') {
      write = this.#writeOf(dot);
      next = state;
    } else {
      write = this.#specification.writes.length;
      if (this.#specification.heldOfRequest(state, request.number) !== undefined) {
        this.#report(
          'record differs from the explicit sets',
          `write ${write} duplicates a request that r${replica.index} holds`,
        );
      }
      const version = record.versions.find((candidate) => sameDot(candidate.dot, dot));
      const clock = version?.clock ?? [];
      const sets = this.#specification.write(
        state,
        {
          request: request.number,
          past: request.past ?? state.seen,
          named: this.#namedBy(request.intent.causality) ?? state.seen,
          recorded: this.#coveredBy(clock),
          order: [dot.replica, dot.epoch, dot.counter],
          writtenAt: version?.writtenAt ?? 0,
        },
        replica.remembered,
      );
      this.#registerDot(dot, write);
      this.#remember(replica, { before: local, after: record });
      next = new State(encodeRecord(record, crc32), sets);
    }
    this.#trace?.(
      `put #${request.number} at r${replica.index}: ${decision.kind} write ${write} = ${dotText(dot)}` +
        `${request.past === undefined ? '' : `, having seen ${setText(request.past)}`}` +
        `${request.intent.value === undefined ? ', a deletion' : ''}, holds ${setText(next.held)}`,
    );
    if (isFallback) this.#loseHistory(replica);
    else this.#store(replica, next, record);
    const acknowledgements = isFallback ? 0 : 1 << replica.index;
    const broadcast: Broadcast = { write, acknowledgements, isOpen: true };
    this.#broadcasts.push(broadcast);
    const sent = this.#rules.outgoing(record, dot);
    const outgoing = sent === record ? next : new State(encodeRecord(sent, crc32), next);
    for (const to of this.#replicas) if (to !== replica) this.#send({ to, state: outgoing, broadcast });
    if (reader !== undefined && this.#random.percent(60)) {
      // The context covers what the writer had seen and its own write, but not siblings that it never read.
      reader.token = encodeContext(decision.context, binding, crc32);
      reader.past = (this.#specification.writes[write] as SpecifiedWrite).past | (1 << write);
    }
  }

  #send(message: Message): void {
    const dice = this.#random.below(100);
    if (dice < 20) return; // lost
    if (dice < 55) this.#deliver(message);
    // The remaining messages are delayed, and some of the delivered ones are duplicated.
    if (dice >= 48) this.#flying.push(message);
  }

  #fly(): void {
    const index = this.#random.below(this.#flying.length);
    const message = this.#flying[index];
    if (message === undefined) return;
    if (!this.#random.percent(15)) {
      this.#flying[index] = this.#flying[this.#flying.length - 1] as Message;
      this.#flying.pop();
    }
    if (!this.#random.percent(10)) this.#deliver(message);
  }

  #deliver(message: Message): void {
    const { to, broadcast } = message;
    this.#receive(to, message.state);
    this.#delivered.push(message);
    if (broadcast === undefined) return;
    if (!broadcast.isOpen || this.#random.percent(10)) return; // the response is late or lost
    broadcast.acknowledgements |= 1 << to.index;
    if (popCount(broadcast.acknowledgements) < this.#acknowledgementsNeeded) return;
    broadcast.isOpen = false;
    this.#specification.acknowledged |= 1 << broadcast.write;
    this.#trace?.(`write ${broadcast.write} is acknowledged`);
  }

  #receive(replica: Replica, message: State): boolean {
    const { state } = replica;
    const local = state.record;
    const incoming = message.record as VersionedRecord;
    for (const version of incoming.versions) replica.clock.observe(version.writtenAt);
    const requests = { memory: replica.requests, recordKey };
    const record = this.#rules.receive(local, incoming, this.#policy, replica.own, requests);
    const { remembered } = replica;
    this.#remember(replica, { before: local, received: incoming, after: record });
    if (record === local) return false;
    const bytes = record === incoming ? (message.bytes as Uint8Array) : encodeRecord(record, crc32);
    if (state.bytes !== undefined && equalBytes(bytes, state.bytes)) return false;
    const sets = state.bytes === undefined ? message : this.#specification.merge(state, message, remembered);
    const next = bytes === message.bytes && sets === message ? message : new State(bytes, sets);
    this.#store(replica, next, record);
    this.#trace?.(`r${replica.index} receives ${setText(message.held)}, holds ${setText(next.held)}`);
    return true;
  }

  #remember(replica: Replica, change: RecordChange): void {
    const { before, received, after } = change;
    replica.requests.add(recordKey, replica.requests.entriesFor(recordKey, change));
    for (const { dot } of [...(before?.versions ?? []), ...(received?.versions ?? [])])
      if (!after.versions.some((kept) => sameDot(kept.dot, dot)))
        replica.remembered |= 1 << this.#writeOf(dot);
  }

  #store(replica: Replica, next: State, record: VersionedRecord): void {
    if (this.#random.percent(25)) replica.older = replica.state;
    replica.state = next;
    // Reported only if nothing worse is found, because client-visible violations take priority.
    let held = 0;
    for (const version of record.versions) held |= 1 << this.#writeOf(version.dot);
    if (held !== next.held) {
      this.#mismatch ??= `r${replica.index} holds ${setText(held)}, and should hold ${setText(next.held)}`;
    }
  }
  #mismatch: string | undefined;

  #contextFrom(reader: Reader): ReturnType<typeof contextOf> {
    if (reader.token === undefined) return contextOf(undefined);
    const result = decodeContext(reader.token, binding, crc32);
    if (result.kind === 'invalid') throw new Error(result.problem);
    return result.context;
  }

  #read(): void {
    const reader = this.#random.pick(this.#readers);
    const { state } = this.#random.pick(this.#replicas);
    reader.token = encodeContext(contextOf(state.record), binding, crc32);
    reader.past = state.seen;
  }

  #readAndRepair(): void {
    const random = this.#random;
    const first = random.pick(this.#replicas);
    const second = random.pick(this.#replicas);
    if (first.state.bytes === undefined || second.state.bytes === undefined) return;
    if (equalBytes(first.state.bytes, second.state.bytes)) return;
    const record = this.#rules.merge(
      first.state.record as VersionedRecord,
      second.state.record as VersionedRecord,
      this.#policy,
    );
    const merged = this.#specification.merge(first.state, second.state);
    const state = new State(encodeRecord(record, crc32), merged);
    this.#trace?.(`a read merges r${first.index} and r${second.index}: ${setText(state.held)}`);
    for (const to of [first, second, random.pick(this.#replicas)]) {
      this.#send({ to, state, broadcast: undefined });
    }
    const reader = random.pick(this.#readers);
    reader.token = encodeContext(contextOf(record), binding, crc32);
    reader.past = state.seen;
  }

  #loseHistory(replica: Replica): void {
    replica.requests = memoryHistory();
    replica.remembered = 0;
  }

  #forget(): void {
    if (!this.#replicasForget) return;
    if (this.#random.percent(30)) {
      const amnesiac = this.#random.pick(this.#replicas);
      this.#loseHistory(amnesiac);
      this.#trace?.(`r${amnesiac.index} loses its history`);
      return;
    }
    const replica = this.#forgetter ?? this.#random.pick(this.#replicas);
    if (replica.state.bytes === undefined) return;
    this.#forgetter = replica;
    this.#loseHistory(replica);
    if (this.#random.percent(60)) {
      replica.state = empty;
      this.#trace?.(`r${replica.index} forgets the key`);
    } else {
      // Simulates a crash that loses buffered writes. The store detects the crash and ends its epochs.
      replica.state = replica.older;
      replica.epochFloor = replica.epoch + 1;
      this.#trace?.(`r${replica.index} rolls back to ${setText(replica.state.held)}`);
    }
    replica.older = empty;
  }

  /** Runs full exchanges until no replica changes. */
  #exchangeAll(): void {
    // Writes still waiting for acknowledgment time out here. Copies from before and after a full exchange don't add up.
    for (const broadcast of this.#broadcasts) broadcast.isOpen = false;
    this.#forgetter = undefined;
    this.#trace?.('full exchange');
    for (let round = 1; this.#exchangeOnce(); round++) {
      if (round === exchangesMax) {
        this.#report('replicas do not converge', `after ${exchangesMax} full exchanges`);
        return;
      }
    }
    this.#checkConverged();
  }

  /** Merges all replicas into one, then sends the result back to all. */
  #exchangeOnce(): boolean {
    const hub = this.#random.pick(this.#replicas);
    let isChanged = false;
    for (const from of this.#replicas) if (this.#transfer(from, hub)) isChanged = true;
    for (const to of this.#replicas) if (this.#transfer(hub, to)) isChanged = true;
    return isChanged;
  }

  #transfer(from: Replica, to: Replica): boolean {
    const { state } = from;
    if (from === to || state.bytes === undefined) return false;
    // As in anti-entropy, equal digests mean that there is nothing to repair.
    if (to.state.bytes !== undefined && equalBytes(to.state.bytes, state.bytes)) return false;
    return this.#receive(to, state);
  }

  #checkConverged(): void {
    const { bytes } = (this.#replicas[0] as Replica).state;
    for (const replica of this.#replicas) {
      const other = replica.state.bytes;
      if (bytes === other || (bytes !== undefined && other !== undefined && equalBytes(bytes, other)))
        continue;
      this.#report('replicas do not converge', `r0 and r${replica.index} differ and do not change`);
    }
    const { record } = (this.#replicas[0] as Replica).state;
    let held = 0;
    for (const version of record?.versions ?? []) held |= 1 << this.#writeOf(version.dot);
    // Readers must see each request only once.
    let shown = 0;
    for (const version of record === undefined ? [] : this.#rules.shown(record))
      shown |= 1 << this.#writeOf(version.dot);
    const specification = this.#specification;
    const lost = specification.lost(shown);
    const reappeared = specification.reappeared(held);
    const duplicates = specification.duplicates(shown);
    const where = `all replicas hold ${setText(held)}`;
    if (lost !== 0) this.#report('acknowledged write lost', `${setText(lost)}; ${where}`);
    if (reappeared !== 0) this.#report('superseded write reappeared', `${setText(reappeared)}; ${where}`);
    // A write that replaced a request may have been lost in transit if a fallback node created it.
    const mayShow = this.#replicasForget || this.#fallbackNode !== undefined;
    const replaced = mayShow ? 0 : specification.replaced(shown);
    if (replaced !== 0) this.#report('replaced request shown', `${setText(replaced)}; ${where}`);
    if (duplicates !== 0) this.#report('request counted twice', `${setText(duplicates)}; ${where}`);
    if (this.#mismatch !== undefined) this.#report('record differs from the explicit sets', this.#mismatch);
  }

  /** Redelivers every message and checks that no replica changes. */
  #checkStaysEqual(): void {
    if (this.#violation !== undefined) return;
    for (const message of this.#delivered) {
      if (this.#receive(message.to, message.state)) {
        this.#report('replicas do not stay equal', `r${message.to.index} was changed by a duplicate message`);
      }
    }
    if (this.#exchangeOnce())
      this.#report(
        'replicas do not stay equal',
        'an exchange between identical replicas changed one of them',
      );
  }

  /** Returns the writes that a context covers, or `undefined` for an overwrite, which covers whatever the replica holds. */
  #namedBy(causality: Causality): number | undefined {
    if (causality.kind === 'blind') return causality.mode === 'overwrite' ? undefined : 0;
    const { clock, dots } = causality.context;
    return dots.reduce((named, single) => named | (1 << this.#writeOf(single)), this.#coveredBy(clock));
  }

  #coveredBy(clock: VectorClock): number {
    let covered = 0;
    for (let write = 0; write < this.#dots.length; write++) {
      if (covers(clock, this.#dots[write] as Dot)) covered |= 1 << write;
    }
    return covered;
  }

  #registerDot(dot: Dot, write: number): void {
    this.#dots[write] = dot;
    const key = this.#dotKey(dot);
    const other = this.#writeOfDot.get(key);
    if (other === undefined) this.#writeOfDot.set(key, write);
    else this.#report('dot names two writes', `${dotText(dot)} is write ${other} and write ${write}`);
  }

  #writeOf(dot: Dot): number {
    const write = this.#writeOfDot.get(this.#dotKey(dot));
    if (write === undefined) throw new Error(`${dotText(dot)} was never written`);
    return write;
  }

  #dotKey(dot: Dot): number {
    return (replicaIds.indexOf(dot.replica) * 1024 + dot.epoch) * 1024 + dot.counter;
  }

  #report(kind: Violation['kind'], detail: string): void {
    if (this.#violation !== undefined) return;
    this.#violation = { kind, detail };
    this.#trace?.(`VIOLATION: ${kind}: ${detail}`);
  }

  #newReplica(index: number): Replica {
    const random = this.#random;
    // Up to 15 s of skew, which is more than a hybrid clock adopts from a peer.
    const skewMicros = random.percent(50) ? 0 : random.below(15_000_000);
    const replica: Replica = {
      index,
      requests: memoryHistory(),
      remembered: 0,
      own: {
        replica: replicaIds[index] as ReplicaId,
        get epochFloor(): number {
          return replica.epochFloor;
        },
        nextEpoch: () => ++replica.epoch,
      },
      skewMicros,
      clock: new HybridClock(() => this.#nowMicros + skewMicros, 0),
      state: empty,
      older: empty,
      epoch: 0,
      epochFloor: 0,
    };
    return replica;
  }
}

function popCount(set: number): number {
  let count = 0;
  for (let rest = set; rest !== 0; rest &= rest - 1) count++;
  return count;
}
