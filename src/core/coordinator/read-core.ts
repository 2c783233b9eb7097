/**
 * The decision half of a quorum read. The shell says what each replica answered. The core says which replica to ask next, what
 * to fetch, which replica to repair, and what to answer. Compare riak_kv_get_core, and Cassandra's blocking read repair.
 *
 * - One replica is asked for the record, and the others for a digest of it.
 * - Each group of the level must have its answers (`ResponseGroup`).
 * - From a quorum upwards, replicas that lack something are repaired before the answer, until as many of each group hold the answer
 *   as the level needs. So two quorum reads in order never go back.
 */

import { assert } from '../assert.ts';
import { emptyClock } from '../causality/clocks.ts';
import { type CausalContext, clockReaches, mergeRecords, type VersionedRecord } from '../causality/record.ts';
import type { NodeId } from '../identity.ts';
import type { ConflictPolicy } from '../layout/bucket.ts';
import {
  allBits,
  bitsOfGroups,
  countBits,
  countIn,
  lackingGroup,
  type ResponseGroup,
  replicasMax,
} from './consistency-level.ts';
import type { ReplicaFailure, ReplicaFailureReason } from './failure.ts';

/** A comparable name of a record's bytes. Equal digests: equal records. `absentDigest`: the replica holds nothing. */
export type Digest = string;
export const absentDigest: Digest = '';

export type ReadStep =
  | { readonly kind: 'wait' }
  /** Ask these replicas: some for the record, the others for a digest of it. */
  | { readonly kind: 'ask'; readonly records: readonly NodeId[]; readonly digests: readonly NodeId[] }
  /** Write the merge to these replicas, and report back with `repaired` or `failed`. The next step may be the answer already. */
  | { readonly kind: 'repair'; readonly record: VersionedRecord; readonly nodes: readonly NodeId[] }
  | { readonly kind: 'answer'; readonly record: VersionedRecord | undefined }
  | { readonly kind: 'unmet' }
  | { readonly kind: 'context-not-reached' };

export interface ReadCoreOptions {
  /** Home replicas that are up, the best first. No other node is ever asked. */
  readonly candidates: readonly NodeId[];
  /** The answers needed. Absence is an answer like any other. */
  readonly groups: readonly ResponseGroup[];
  /** Repair before answering: true from a quorum upwards. */
  readonly blockingRepair: boolean;
  /** The answer must include this. */
  readonly minContext: CausalContext | undefined;
  readonly policy: ConflictPolicy;
  readonly digestOf: (record: VersionedRecord) => Digest;
  /**
   * How many intact replicas must have answered before their merged record replaces a damaged one. `undefined`: damaged records
   * stay.
   */
  readonly restoreFrom: readonly ResponseGroup[] | undefined;
}

const none: readonly never[] = [];

/** A record and its digest. */
export interface Held {
  readonly record: VersionedRecord | undefined;
  readonly digest: Digest;
}

interface Response {
  readonly digest: Digest;
  /** What the replica held when it was asked. `digest` changes with repairs. */
  readonly firstDigest: Digest;
  /** False while only the digest is known. */
  readonly full: boolean;
  readonly record: VersionedRecord | undefined;
}

export class ReadCore {
  readonly #options: ReadCoreOptions;
  /** Replicas that were asked, as the bits of the candidates. */
  #askedBits = 0;
  /** Replicas that were asked and have not answered. The core ignores all others, so nothing counts twice. */
  #awaitedBits = 0;
  /** Those of the awaited replicas whose digest is known and whose record is being fetched. */
  #fetchingBits = 0;
  #respondedBits = 0;
  #failedBits = 0;
  readonly #responses = new Map<NodeId, Response>();
  /** This and the next three are created when they are needed, because most reads have none. */
  #failures: ReplicaFailure[] | undefined;
  /** Replicas whose record failed its checksum. That is no answer, but they get the merged record with every repair. */
  #corrupt: Set<NodeId> | undefined;
  /** The record to which a damaged replica was restored. `undefined`: it failed to take it. */
  #restored: Map<NodeId, Digest | undefined> | undefined;
  /** The merged record that each replica was sent, until it confirms. A later answer may have changed the merge since. */
  #repairing: Map<NodeId, Held> | undefined;
  #groups: readonly ResponseGroup[];
  #groupBits: readonly number[] | undefined;
  #blockingRepair: boolean;
  #merged: Held | undefined;

  constructor(options: ReadCoreOptions) {
    this.#options = options;
    assert(options.candidates.length <= replicasMax, 'a key has at most 30 homes');
    this.#groups = options.groups;
    this.#groupBits = bitsOfGroups(options.groups, options.candidates);
    this.#blockingRepair = options.blockingRepair;
  }

  /** A replica sent its record (`undefined`: it holds nothing). */
  responseRecord(from: NodeId, record: VersionedRecord | undefined, digest: Digest): void {
    const bit = this.#endWait(from);
    if (bit === 0) return;
    this.#respondedBits |= bit;
    this.#responses.set(from, { digest, firstDigest: digest, full: true, record });
    this.#merged = undefined;
  }

  /** A replica sent only its digest. */
  responseDigest(from: NodeId, digest: Digest): void {
    const bit = this.#bitOf(from);
    if ((this.#awaitedBits & bit) === 0) return;
    if ((this.#fetchingBits & bit) !== 0) {
      // The replica was asked for the record behind its digest and sent another digest. Asking again could go on for ever.
      this.failed(from, 'refused');
      return;
    }
    this.#awaitedBits &= ~bit;
    this.#respondedBits |= bit;
    const full = digest === absentDigest;
    this.#responses.set(from, { digest, firstDigest: digest, full, record: undefined });
    this.#merged = undefined;
  }

  /** The last question to a replica failed, either for its record or for a repair. */
  failed(from: NodeId, reason: ReplicaFailureReason): void {
    const rejectedRepair = this.#repairing?.delete(from) ?? false;
    if (rejectedRepair && this.#corrupt?.has(from)) {
      this.#setRestored(from, undefined);
      return;
    }
    if (!rejectedRepair && this.#endWait(from) === 0) return;
    const bit = this.#bitOf(from);
    // Its record may still be on its way. Nobody waits for it any more, and it does not count if it arrives.
    this.#awaitedBits &= ~bit;
    this.#fetchingBits &= ~bit;
    this.#responses.delete(from);
    this.#respondedBits &= ~bit;
    this.#failedBits |= bit;
    if (reason === 'record-damaged') {
      this.#corrupt ??= new Set();
      this.#corrupt.add(from);
    }
    this.#failures ??= [];
    this.#failures.push({ node: from, reason });
    this.#merged = undefined;
  }

  /**
   * A replica confirmed that it holds the merged record that it was sent, or `held`: the same without requests that it knew to be
   * replaced. Then the other replicas are repaired with that.
   */
  repaired(from: NodeId, held?: Held): void {
    const sent = this.#repairing?.get(from);
    if (sent === undefined) return;
    this.#repairing?.delete(from);
    if (this.#corrupt?.has(from)) {
      this.#setRestored(from, (held ?? sent).digest);
      return;
    }
    const response = this.#responses.get(from);
    if (response === undefined) return;
    // It holds what it was sent, but not what has been learned since. It gets that next.
    this.#responses.set(from, { ...(held ?? sent), firstDigest: response.firstDigest, full: true });
    this.#merged = undefined;
  }

  /** Whether the node's record failed its checksum, so that a repair replaces it. */
  isCorrupt(node: NodeId): boolean {
    return this.#corrupt?.has(node) === true;
  }

  /** Whether enough intact replicas have answered for their merge to replace a damaged record of this node: see `restoreGroupsOf`. */
  canRestore(node: NodeId, restoreFrom: readonly ResponseGroup[]): boolean {
    const groups = restoreFrom.filter(({ nodes }) => nodes.includes(node));
    return lackingGroup(groups, (other) => this.#responses.has(other)) === undefined;
  }

  /** Whether enough intact replicas of each group have answered. */
  hasResponses(groups: readonly ResponseGroup[]): boolean {
    return lackingGroup(groups, (node) => this.#responses.has(node)) === undefined;
  }

  /** Whether a replica holds the merge of all answers. */
  holdsMerge(node: NodeId): boolean {
    return this.#responses.get(node)?.digest === this.#merge().digest;
  }

  /** Settles for a weaker level that the request accepts. The answers so far count. */
  weaken(groups: readonly ResponseGroup[], blockingRepair: boolean): void {
    this.#groups = groups;
    this.#groupBits = bitsOfGroups(groups, this.#options.candidates);
    this.#blockingRepair = blockingRepair;
  }

  /** Asks one more replica than the level needs, because an answer is slow. */
  hedge(): ReadStep {
    const next = this.#unasked(1);
    return next.length === 0 ? { kind: 'wait' } : this.#ask(next);
  }

  step(): ReadStep {
    const promisedBits = this.#askedBits & ~this.#failedBits;
    if (!this.#isMetBy(promisedBits)) {
      const more = this.#toAsk(promisedBits);
      if (more === undefined) return { kind: 'unmet' };
      return this.#askedBits === 0 ? this.#start(more) : this.#ask(more);
    }
    if (!this.#isMetBy(this.#respondedBits)) return { kind: 'wait' };

    const fetch = this.#toFetch();
    if (fetch.length > 0) {
      const bits = this.#await(fetch);
      this.#fetchingBits |= bits;
      return { kind: 'ask', records: fetch, digests: [] };
    }
    if (this.#fetchingBits !== 0) return { kind: 'wait' };

    const merged = this.#merge();
    const { minContext } = this.#options;
    if (minContext !== undefined && !clockReaches(merged.record?.clock ?? emptyClock, minContext))
      return this.#reach();
    return this.#blockingRepair ? this.#repair(merged) : { kind: 'answer', record: merged.record };
  }

  /**
   * Replicas that are known to hold less than the merged record, or something else, and are not being repaired. Background repair
   * has to take care of them.
   */
  behind(): readonly NodeId[] {
    const { digest } = this.#merge();
    const nodes: NodeId[] = [];
    for (const [node, response] of this.#responses) {
      if (response.digest !== digest && !this.#repairing?.has(node)) nodes.push(node);
    }
    for (const node of this.#corrupt ?? none) {
      if (this.#restored?.get(node) !== digest && !this.#repairing?.has(node)) nodes.push(node);
    }
    return nodes;
  }

  /** Replicas that held the answer when they were asked. */
  get agreed(): number {
    const { digest } = this.#merge();
    let count = 0;
    for (const response of this.#responses.values()) if (response.firstDigest === digest) count++;
    return count;
  }

  get merged(): VersionedRecord | undefined {
    return this.#merge().record;
  }

  get asked(): number {
    return countBits(this.#askedBits);
  }

  get answered(): number {
    return this.#responses.size;
  }

  /** What the first group that lacks answers needs, and how many it has. The first group of all, when none lacks any. */
  get shortfall(): { readonly required: number; readonly answered: number } {
    const hasResponded = (node: NodeId): boolean => this.#responses.has(node);
    const group = lackingGroup(this.#groups, hasResponded) ?? (this.#groups[0] as ResponseGroup);
    return { required: group.responses, answered: countIn(group, hasResponded) };
  }

  get failures(): readonly ReplicaFailure[] {
    return this.#failures ?? none;
  }

  #start(first: readonly NodeId[]): ReadStep {
    this.#await(first);
    return { kind: 'ask', records: first.slice(0, 1), digests: first.slice(1) };
  }

  /** Nobody has the context yet. Asks everybody else, and gives up only when all have answered. */
  #reach(): ReadStep {
    const rest = this.#unasked(this.#options.candidates.length);
    if (rest.length > 0) return this.#ask(rest);
    return this.#responses.size + this.failures.length < this.asked
      ? { kind: 'wait' }
      : { kind: 'context-not-reached' };
  }

  /**
   * Sends the merged record to all replicas that lack it. Answers when as many hold it as the level needs, which may not be all.
   */
  #repair(merged: Held): ReadStep {
    const { record, digest } = merged;
    if (record === undefined) return { kind: 'answer', record };
    const behind: NodeId[] = [];
    let holderBits = 0;
    for (const [node, response] of this.#responses) {
      if (response.digest === digest) holderBits |= this.#bitOf(node);
      else if (!this.#repairing?.has(node)) behind.push(node);
    }
    const { restoreFrom } = this.#options;
    for (const node of this.#corrupt ?? none) {
      if (restoreFrom === undefined || !this.canRestore(node, restoreFrom)) continue;
      if (this.#repairing?.has(node)) continue;
      const tried = this.#restored?.has(node);
      const restored = this.#restored?.get(node);
      if (!tried || (restored !== undefined && restored !== digest)) behind.push(node);
    }
    if (behind.length > 0) {
      this.#repairing ??= new Map();
      for (const node of behind) this.#repairing.set(node, merged);
      return { kind: 'repair', record, nodes: behind };
    }
    // Every replica that answered holds the merged record, is getting it, or has failed. So there is always a replica to wait for.
    return this.#isMetBy(holderBits) ? { kind: 'answer', record } : { kind: 'wait' };
  }

  /**
   * The replicas whose record is needed although they sent only a digest: those whose digest differs, or one of them if no record
   * came at all.
   */
  #toFetch(): NodeId[] {
    const known = new Set<Digest>();
    for (const response of this.#responses.values()) {
      // A repaired replica holds more than it answered, and its answer is part of the merged record.
      if (response.full) known.add(response.digest).add(response.firstDigest);
    }
    const nodes: NodeId[] = [];
    for (const [node, response] of this.#responses) {
      if (response.full || known.has(response.digest) || (this.#fetchingBits & this.#bitOf(node)) !== 0)
        continue;
      known.add(response.digest);
      nodes.push(node);
    }
    return nodes;
  }

  #merge(): Held {
    if (this.#merged !== undefined) return this.#merged;
    let record: VersionedRecord | undefined;
    let digest = absentDigest;
    for (const response of this.#responses.values()) {
      if (response.record === undefined) continue;
      if (record === undefined) {
        record = response.record;
        digest = response.digest;
        continue;
      }
      const merged = mergeRecords(record, response.record, this.#options.policy);
      if (merged === record) continue;
      digest = merged === response.record ? response.digest : this.#options.digestOf(merged);
      record = merged;
    }
    this.#merged = { record, digest };
    return this.#merged;
  }

  #setRestored(node: NodeId, digest: Digest | undefined): void {
    this.#restored ??= new Map();
    this.#restored.set(node, digest);
  }

  /**
   * The replicas to ask next, so that every group can have its answers: as few as possible, and the best first. `undefined`: too few are
   * left.
   */
  #toAsk(promisedBits: number): readonly NodeId[] | undefined {
    const nodes: NodeId[] = [];
    let bits = promisedBits;
    while (!this.#isMetBy(bits)) {
      const next = this.#mostHelpful(bits);
      if (next === undefined) return undefined;
      nodes.push(next);
      bits |= this.#bitOf(next);
    }
    return nodes;
  }

  /** Of the replicas not asked yet, the first that is in most of the groups that lack answers when `bits` have answered. */
  #mostHelpful(bits: number): NodeId | undefined {
    const { candidates } = this.#options;
    let best: NodeId | undefined;
    let bestHelps = 0;
    for (let index = 0; index < candidates.length; index++) {
      const bit = 1 << index;
      if (((this.#askedBits | bits) & bit) !== 0) continue;
      let helps = 0;
      for (let at = 0; at < this.#groups.length; at++) {
        if ((this.#bitsOfGroup(at) & bit) !== 0 && this.#lacksResponses(at, bits)) helps++;
      }
      if (helps <= bestHelps) continue;
      best = candidates[index];
      bestHelps = helps;
    }
    return best;
  }

  #isMetBy(bits: number): boolean {
    for (let at = 0; at < this.#groups.length; at++) if (this.#lacksResponses(at, bits)) return false;
    return true;
  }

  #lacksResponses(at: number, bits: number): boolean {
    return countBits(bits & this.#bitsOfGroup(at)) < (this.#groups[at] as ResponseGroup).responses;
  }

  #bitsOfGroup(at: number): number {
    return this.#groupBits === undefined ? allBits : (this.#groupBits[at] as number);
  }

  /** 0 for a node that is no candidate. */
  #bitOf(node: NodeId): number {
    const at = this.#options.candidates.indexOf(node);
    return at < 0 ? 0 : 1 << at;
  }

  /** The bit of a replica that was awaited until now. 0 for all others. */
  #endWait(node: NodeId): number {
    const bit = this.#bitOf(node) & this.#awaitedBits;
    this.#awaitedBits &= ~bit;
    this.#fetchingBits &= ~bit;
    return bit;
  }

  #unasked(count: number): NodeId[] {
    const nodes: NodeId[] = [];
    for (const node of this.#options.candidates) {
      if (nodes.length === count) break;
      if ((this.#askedBits & this.#bitOf(node)) === 0) nodes.push(node);
    }
    return nodes;
  }

  /** A replica that is asked late is asked for the record, because a digest would only cost another round. */
  #ask(nodes: readonly NodeId[]): ReadStep {
    this.#await(nodes);
    return { kind: 'ask', records: nodes, digests: [] };
  }

  #await(nodes: readonly NodeId[]): number {
    let bits = 0;
    for (const node of nodes) bits |= this.#bitOf(node);
    this.#askedBits |= bits;
    this.#awaitedBits |= bits;
    return bits;
  }
}
