/**
 * The state machine of a quorum read. The caller reports each replica's response, and the core decides what to fetch, repair and
 * return. Compare riak_kv_get_core and Cassandra's blocking read repair.
 *
 * - One replica is queried for the record and the others for its digest.
 * - Each `ResponseGroup` must get its required responses.
 * - A majority must also overlap every other majority in a replica that has kept its data, unless the whole group responds.
 * - At QUORUM and above, stale replicas are repaired until the result meets the level in each group. This makes quorum reads
 *   monotonic.
 * - Replicas outside the groups, such as those in other regions at a local level, are queried only for a missing `minContext`. They
 *   never count toward the level, and are never repaired.
 */

import { assert } from '../../core/assert.ts';
import { emptyClock } from '../../core/causality/clocks.ts';
import { clockReaches, type VersionedRecord } from '../../core/causality/record.ts';
import {
  allBits,
  bitsOfGroups,
  countBits,
  countIn,
  lackingGroup,
  type ResponseGroup,
  replicasMax,
} from '../../core/consistency-level.ts';
import {
  type ReplicaFailure,
  type ReplicaFailureReason,
  type Shortfall,
  shortfallOf,
} from '../../core/failure.ts';
import type { NodeId } from '../../core/identity.ts';
import { mostHelpful } from './next-replica.ts';
import type { Held, ReadCoreOptions, ReadStep, Response } from './read-options.ts';
import { absentDigest, type Digest, meetsGroup, mergeResponses } from './read-responses.ts';

export { absentDigest, type Digest };

const none: readonly never[] = [];

export class ReadCore {
  readonly #options: ReadCoreOptions;
  /** The replicas that were queried, as a bitmask over the candidates. */
  #askedBits = 0;
  /** The replicas with an outstanding request. Responses from any other replica are ignored, so no response counts twice. */
  #awaitedBits = 0;
  /** The replicas that have sent a digest and whose full record is being fetched. */
  #fetchingBits = 0;
  #respondedBits = 0;
  #failedBits = 0;
  #distrustedBits = 0;
  /** The distrusted replicas on which their own region's quorum can rely. */
  #regionalBits = 0;
  /** The distrusted replicas that have no record of the key. */
  #absentBits = 0;
  /** In order of arrival. A short array is several times cheaper than a Map. */
  #responses: Response[] = [];
  /** This field and the next three are allocated lazily, because most reads don't need them. */
  #failures: ReplicaFailure[] | undefined;
  /** The replicas whose record failed its checksum. They don't count as responses, but every repair includes them. */
  #corrupt: Set<NodeId> | undefined;
  /** The digest that each corrupt replica was restored to, or `undefined` if the restore failed. */
  #restored: Map<NodeId, Digest | undefined> | undefined;
  /** The record sent to each replica that has a repair in flight. It may be older than the current merged record. */
  #repairing: Map<NodeId, Held> | undefined;
  #groups: readonly ResponseGroup[];
  #groupBits: readonly number[] | undefined;
  #blockingRepair: boolean;
  #merged: Held | undefined;
  /**
   * True if the search for `minContext` may query replicas outside the groups without waiting for those
   * inside.
   */
  #isWidened = false;
  #isHedged = false;

  constructor(options: ReadCoreOptions) {
    this.#options = options;
    assert(options.candidates.length <= replicasMax, 'a key can have at most 30 replicas');
    this.#groups = options.groups;
    this.#groupBits = bitsOfGroups(options.groups, options.candidates);
    this.#blockingRepair = options.blockingRepair;
  }

  /** Handles a replica's record, which is `undefined` if the replica has none. */
  responseRecord(from: NodeId, record: VersionedRecord | undefined, digest: Digest): void {
    const bit = this.#endWait(from);
    if (bit === 0) return;
    this.#respondedBits |= bit;
    this.#keep({ node: from, digest, firstDigest: digest, full: true, record });
  }

  responseDigest(from: NodeId, digest: Digest): void {
    const bit = this.#bitOf(from);
    if ((this.#awaitedBits & bit) === 0) return;
    if ((this.#fetchingBits & bit) !== 0) {
      // The replica sent another digest instead of the requested record. Asking again could loop forever.
      this.failed(from, 'rejected');
      return;
    }
    this.#awaitedBits &= ~bit;
    this.#respondedBits |= bit;
    const full = digest === absentDigest;
    this.#keep({ node: from, digest, firstDigest: digest, full, record: undefined });
  }

  /** Notes that a replica may have lost writes that it acknowledged. Call this before passing its response. */
  distrust(node: NodeId, state: 'rebuilding' | 'regional', isAbsent: boolean): void {
    if (isAbsent) this.#absentBits |= this.#bitOf(node);
    this.#distrustedBits |= this.#bitOf(node);
    if (state === 'regional') this.#regionalBits |= this.#bitOf(node);
  }

  /** Handles the failure of the latest read or repair request to a replica. */
  failed(from: NodeId, reason: ReplicaFailureReason): void {
    const rejectedRepair = this.#repairing?.delete(from) ?? false;
    if (rejectedRepair && this.#corrupt?.has(from)) {
      this.#setRestored(from, undefined);
      return;
    }
    if (!rejectedRepair && this.#endWait(from) === 0) return;
    const bit = this.#bitOf(from);
    // The replica's record may still be in flight. Stop waiting for it, and ignore it if it arrives.
    this.#awaitedBits &= ~bit;
    this.#fetchingBits &= ~bit;
    this.#responses = this.#responses.filter(({ node }) => node !== from);
    this.#respondedBits &= ~bit;
    this.#failedBits |= bit;
    if (reason === 'record-corrupt') {
      this.#corrupt ??= new Set();
      this.#corrupt.add(from);
    }
    this.#failures ??= [];
    this.#failures.push({ node: from, reason });
    this.#merged = undefined;
  }

  /**
   * Handles an acknowledged repair. `held` is the replica's resulting record, and is set only if the replica dropped writes that it
   * knew were superseded. The other replicas are then repaired with that record.
   */
  repaired(from: NodeId, held?: Held): void {
    const sent = this.#repairing?.get(from);
    if (sent === undefined) return;
    this.#repairing?.delete(from);
    if (this.#corrupt?.has(from)) {
      this.#setRestored(from, (held ?? sent).digest);
      return;
    }
    const response = this.#responseOf(from);
    if (response === undefined) return;
    // The replica now has the record that was sent. If more versions have arrived since then, the next repair sends them.
    const { digest, record } = held ?? sent;
    this.#keep({ node: from, digest, firstDigest: response.firstDigest, full: true, record });
  }

  /** Returns whether the node's record failed its checksum, in which case a repair replaces it. */
  isCorrupt(node: NodeId): boolean {
    return this.#corrupt?.has(node) === true;
  }

  /** Returns whether enough intact replicas have responded to replace the node's corrupt record. See `restoreGroupsOf`. */
  canRestore(node: NodeId, restoreFrom: readonly ResponseGroup[]): boolean {
    const groups = restoreFrom.filter(({ nodes }) => nodes.includes(node));
    return lackingGroup(groups, (other) => this.#hasResponded(other)) === undefined;
  }

  /** Returns whether enough intact replicas in each group have responded. */
  hasResponses(groups: readonly ResponseGroup[]): boolean {
    const hasResponded = (node: NodeId): boolean => this.#hasResponded(node);
    return groups.every((group) => this.#meets(group, countIn(group, hasResponded), this.#respondedBits));
  }

  /** Returns whether the replica's record equals the record merged from all responses. */
  holdsMerge(node: NodeId): boolean {
    return this.#responseOf(node)?.digest === this.#merge().digest;
  }

  /** Switches to a fallback level. Responses that were already received still count. */
  weaken(groups: readonly ResponseGroup[], blockingRepair: boolean): void {
    this.#groups = groups;
    this.#groupBits = bitsOfGroups(groups, this.#options.candidates);
    this.#blockingRepair = blockingRepair;
  }

  /** Queries one extra replica because a response is slow. */
  hedge(): ReadStep {
    this.#isHedged = true;
    const spareBits = this.#memberBits & ~this.#askedBits;
    // An extra response from one region can't make up for a slow replica in another.
    let neededBits = 0;
    for (const [at, { region }] of this.#groups.entries())
      if (region !== undefined && this.#lacksResponses(at, this.#respondedBits))
        neededBits |= this.#bitsOfGroup(at);
    const next = this.#nodesOf(spareBits & neededBits || spareBits).slice(0, 1);
    return next.length === 0 ? { kind: 'wait' } : this.#ask(next);
  }

  /**
   * Lets the search for `minContext` query replicas outside the groups without waiting for a slow replica
   * inside them.
   */
  widen(): void {
    this.#isWidened = true;
  }

  step(): ReadStep {
    const promisedBits = this.#askedBits & ~this.#failedBits;
    if (!this.#isMetBy(promisedBits)) {
      const more = this.#toAsk(promisedBits);
      // A fallback level must not settle for a distrusted replica while a better response is on its way.
      if (more === undefined && this.#distrustedBits !== 0 && this.#awaitedBits !== 0)
        return { kind: 'wait' };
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
    if (this.#fetchingBits !== 0 && !this.#canSkipFetch()) return { kind: 'wait' };

    const merged = this.#merge();
    const { minContext } = this.#options;
    if (minContext !== undefined && !clockReaches(merged.record?.clock ?? emptyClock, minContext))
      return this.#reach();
    return this.#blockingRepair ? this.#repair(merged) : { kind: 'answer', record: merged.record };
  }

  /** Returns the replicas that need background repair: they differ from the merged record and have no repair in flight. */
  behind(): readonly NodeId[] {
    const { digest } = this.#merge();
    const nodes: NodeId[] = [];
    for (const response of this.#responses)
      if (response.digest !== digest && this.#canRepair(response.node)) nodes.push(response.node);
    for (const node of this.#corrupt ?? none) {
      if (this.#restored?.get(node) !== digest && !this.#repairing?.has(node)) nodes.push(node);
    }
    return nodes;
  }

  /** The number of replicas whose original response matched the result. */
  get agreed(): number {
    const { digest } = this.#merge();
    let count = 0;
    for (const response of this.#responses) if (response.firstDigest === digest) count++;
    return count;
  }

  get merged(): VersionedRecord | undefined {
    return this.#merge().record;
  }

  get asked(): number {
    return countBits(this.#askedBits);
  }

  get answered(): number {
    return this.#responses.length;
  }

  /**
   * The response counts of the first group that has too few responses. If the level is met, the counts
   * describe the first group.
   */
  get shortfall(): Shortfall {
    const lacking = this.#groups.find((each) => this.#trustedIn(each) < each.responses);
    const group = lacking ?? (this.#groups[0] as ResponseGroup);
    return shortfallOf(group, this.#trustedIn(group));
  }

  /** The replicas that responded, but may have lost writes. */
  get distrusted(): readonly NodeId[] {
    return this.#nodesOf(this.#respondedBits & this.#distrustedBits);
  }

  get failures(): readonly ReplicaFailure[] {
    return this.#failures ?? none;
  }

  #start(first: readonly NodeId[]): ReadStep {
    this.#await(first);
    return { kind: 'ask', records: first.slice(0, 1), digests: first.slice(1) };
  }

  /**
   * Searches for a record that covers `minContext`. The search queries the remaining replicas in the groups
   * first, and then the replicas outside them. It fails only when no request is outstanding.
   */
  #reach(): ReadStep {
    const isAwaiting = this.#awaitedBits !== 0;
    const spareBits = this.#memberBits & ~this.#askedBits;
    const isWide = this.#isWidened || (spareBits === 0 && !isAwaiting);
    const rest = this.#nodesOf(isWide ? ~this.#askedBits : spareBits);
    if (rest.length > 0) return this.#ask(rest);
    return isAwaiting ? { kind: 'wait' } : { kind: 'context-not-reached' };
  }

  /** Sends the merged record to all stale replicas. Completes as soon as enough replicas have it to meet the level. */
  #repair(merged: Held): ReadStep {
    const { record, digest } = merged;
    if (record === undefined) return { kind: 'answer', record };
    const behind: NodeId[] = [];
    let holderBits = 0;
    for (const { node, digest: held } of this.#responses) {
      if (held === digest) holderBits |= this.#bitOf(node);
      else if (this.#canRepair(node)) behind.push(node);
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
    // Waiting can't deadlock: each replica that responded already has the merged record, is being repaired, or has failed.
    return this.#isMetBy(holderBits) ? { kind: 'answer', record } : { kind: 'wait' };
  }

  /** Returns true if the full records that have arrived meet the level, which can happen after a hedge. */
  #canSkipFetch(): boolean {
    // A restore counts every replica that has responded, so it needs all their records.
    if (!this.#isHedged || this.#options.restoreFrom !== undefined) return false;
    let fullBits = 0;
    for (const { node, full } of this.#responses) if (full) fullBits |= this.#bitOf(node);
    return this.#isMetBy(fullBits);
  }

  /** Returns one replica for each digest that matches none of the records received so far. */
  #toFetch(): readonly NodeId[] {
    let wanted: readonly Response[] = none;
    for (const response of this.#responses) {
      const { node, digest, full } = response;
      if (full || this.#hasRecord(digest) || (this.#fetchingBits & this.#bitOf(node)) !== 0) continue;
      if (!wanted.some((other) => other.digest === digest)) wanted = [...wanted, response];
    }
    return wanted === none ? none : wanted.map(({ node }) => node);
  }

  /** The record that a replica had before it was repaired is already merged, so its digest counts too. */
  #hasRecord(digest: Digest): boolean {
    for (const response of this.#responses)
      if (response.full && (response.digest === digest || response.firstDigest === digest)) return true;
    return false;
  }

  /** Adds a response, or replaces the replica's earlier one. */
  #keep(response: Response): void {
    const at = this.#responses.findIndex(({ node }) => node === response.node);
    if (at < 0) this.#responses.push(response);
    else this.#responses[at] = response;
    this.#merged = undefined;
  }

  #responseOf(replica: NodeId): Response | undefined {
    return this.#responses.find(({ node }) => node === replica);
  }

  #hasResponded(node: NodeId): boolean {
    return (this.#respondedBits & this.#bitOf(node)) !== 0;
  }

  #trustedIn(group: ResponseGroup, bits = this.#respondedBits): number {
    const trusted = bits & (~this.#distrustedBits | (group.region === undefined ? 0 : this.#regionalBits));
    return countIn(group, (node) => (trusted & this.#bitOf(node)) !== 0);
  }

  /** At any level, replicas that may have lost the key can show that it is absent only if all replicas respond. */
  #meets(group: ResponseGroup, responded: number, bits: number): boolean {
    const trusted = this.#trustedIn(group, bits);
    const mayBeLost = trusted === 0 && group.responses > 0 && (bits & ~this.#absentBits) === 0;
    return mayBeLost ? responded === group.nodes.length : meetsGroup(group, responded, trusted);
  }

  #merge(): Held {
    this.#merged ??= mergeResponses(this.#responses, this.#options);
    return this.#merged;
  }

  #setRestored(node: NodeId, digest: Digest | undefined): void {
    this.#restored ??= new Map();
    this.#restored.set(node, digest);
  }

  /**
   * Picks the fewest additional replicas that satisfy every group, in order of preference. Returns
   * `undefined` if too few replicas remain.
   */
  #toAsk(promisedBits: number): readonly NodeId[] | undefined {
    const nodes: NodeId[] = [];
    let bits = promisedBits;
    while (!this.#isMetBy(bits)) {
      const next = mostHelpful(this.#options.candidates, this.#askedBits | bits, (bit) =>
        this.#helps(bit, bits),
      );
      if (next === undefined) return undefined;
      nodes.push(next);
      bits |= this.#bitOf(next);
    }
    return nodes;
  }

  /** Returns how many of a replica's groups need more responses than those of `bits`. */
  #helps(bit: number, bits: number): number {
    let helps = 0;
    for (let at = 0; at < this.#groups.length; at++)
      if ((this.#bitsOfGroup(at) & bit) !== 0 && this.#lacksResponses(at, bits)) helps++;
    return helps;
  }

  #isMetBy(bits: number): boolean {
    for (let at = 0; at < this.#groups.length; at++) if (this.#lacksResponses(at, bits)) return false;
    return true;
  }

  #lacksResponses(at: number, bits: number): boolean {
    const group = this.#groups[at] as ResponseGroup;
    const inGroup = bits & this.#bitsOfGroup(at);
    if (this.#distrustedBits === 0) return countBits(inGroup) < group.responses;
    return !this.#meets(group, countBits(inGroup), inGroup);
  }

  #bitsOfGroup(at: number): number {
    return this.#groupBits === undefined ? allBits : (this.#groupBits[at] as number);
  }

  /** Returns 0 if the node is not a candidate. */
  #bitOf(node: NodeId): number {
    const at = this.#options.candidates.indexOf(node);
    return at < 0 ? 0 : 1 << at;
  }

  /** Stops waiting for a replica. Returns its bit, or 0 if no response from it was pending. */
  #endWait(node: NodeId): number {
    const bit = this.#bitOf(node) & this.#awaitedBits;
    this.#awaitedBits &= ~bit;
    this.#fetchingBits &= ~bit;
    return bit;
  }

  /** The candidates that belong to at least one group. */
  get #memberBits(): number {
    let bits = 0;
    for (let at = 0; at < this.#groups.length; at++) bits |= this.#bitsOfGroup(at);
    return bits & (2 ** this.#options.candidates.length - 1);
  }

  #canRepair(node: NodeId): boolean {
    return (this.#memberBits & this.#bitOf(node)) !== 0 && !this.#repairing?.has(node);
  }

  #nodesOf(bits: number): NodeId[] {
    return this.#options.candidates.filter((_, at) => (bits & (1 << at)) !== 0);
  }

  /** Queries more replicas. It requests full records, because a mismatched digest would cost yet another round trip. */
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
