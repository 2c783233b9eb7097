/**
 * Decides about a replicated write. The shell reports the answer of each home replica. This class says when enough have answered,
 * and which nodes have to stand in for homes that cannot answer (Dynamo, section 4.6: a sloppy quorum). Compare riak_kv_put_core:
 * add_result, enough, response.
 *
 * - A home counts once in each group to which it belongs: by its own answer, or by the hint that another node keeps for it.
 * - The write is done when every group has the answers that it needs.
 */

import { assert } from '../assert.ts';
import type { NodeId } from '../identity.ts';
import { allBits, bitsOfGroups, countBits, type ResponseGroup, replicasMax } from './consistency-level.ts';
import type { ReplicaFailure, ReplicaFailureReason } from './failure.ts';

export type WriteStep =
  | { readonly kind: 'wait' }
  | { readonly kind: 'done' }
  /** The nodes that have not answered yet can no longer satisfy the level. What was sent may have been applied. */
  | { readonly kind: 'unmet' };

export interface WriteCoreOptions {
  /** All nodes of the groups, each once. All of them are sent the record. */
  readonly homes: readonly NodeId[];
  /** The answers needed: see `Requirement`. */
  readonly groups: readonly ResponseGroup[];
  /** True when only an fsynced answer counts. */
  readonly syncedOnly: boolean;
  /**
   * With sloppy hand-off: the nodes that may stand in, best first. A hint that one of them has stored counts as the answer of its
   * home.
   */
  readonly fallbacks?: readonly NodeId[];
  /** With sloppy hand-off: homes that are probably down. They may still answer, but nobody waits for them. */
  readonly down?: readonly NodeId[];
}

/** A node that is asked to keep the record for an unreachable home. */
export interface FallbackNode {
  readonly fallback: NodeId;
  readonly target: NodeId;
}

const none: readonly never[] = [];

/** Every write creates one of these, so lists are made only when something fails. */
export class WriteCore {
  readonly #options: WriteCoreOptions;
  /** See `bitsOfGroups`. Here and below, a home is the bit at its place in the list of homes. */
  readonly #groupBits: readonly number[] | undefined;
  /** Homes that have not answered yet. Only the first answer of each counts. */
  #silentBits: number;
  #ackedBits = 0;
  #syncedBits = 0;
  /** Homes that have not acknowledged the write, but for which another node keeps the record. */
  #hintedBits = 0;
  #downBits = 0;
  #failures: ReplicaFailure[] | undefined;
  /** Homes that miss the write and have no stand-in yet, in the order in which they get one. */
  #missing: NodeId[] | undefined;
  /** For each stand-in, the home for which it was asked to keep a hint. */
  #fallbackNodes: Map<NodeId, NodeId> | undefined;
  /** The same homes as bits. */
  #askedBits = 0;
  #nextFallback = 0;

  constructor(options: WriteCoreOptions) {
    this.#options = options;
    const { homes: replicas, groups, down = none } = options;
    assert(replicas.length <= replicasMax, 'a key has at most 30 homes');
    this.#silentBits = 2 ** replicas.length - 1;
    this.#groupBits = bitsOfGroups(groups, replicas);
    if (down.length > 0) {
      this.#missing = [...down];
      this.#downBits = this.#bitsOf(down);
    }
  }

  /** A home replica holds the record. */
  acknowledged(node: NodeId, synced: boolean): void {
    if (this.#options.syncedOnly && !synced) {
      this.failed(node, 'not-synced');
      return;
    }
    const bit = this.#firstResponse(node);
    if (bit === 0) return;
    this.#ackedBits |= bit;
    if (synced) this.#syncedBits |= bit;
    // The hint for this home no longer counts. Otherwise the home would count twice.
    this.#hintedBits &= ~bit;
    this.#forget(node);
  }

  /** `canBeHinted`: a hint would bring the home what it misses. */
  failed(node: NodeId, reason: ReplicaFailureReason, canBeHinted = false): void {
    const bit = this.#firstResponse(node);
    if (bit === 0) return;
    this.#noteFailure(node, reason);
    if (!canBeHinted) this.#forget(node);
    else if (((this.#hintedBits | this.#askedBits) & bit) === 0 && this.#missing?.includes(node) !== true) {
      this.#missing ??= [];
      this.#missing.push(node);
    }
  }

  /**
   * The nodes to ask now to keep the record, each for another home. There are as many as the groups lack when the remaining homes
   * cannot satisfy the level. Each pair is returned once. Report the result of each with `stoodIn` or `fallbackFailed`.
   */
  fallbackNodes(): readonly FallbackNode[] {
    const { fallbacks = none } = this.#options;
    if (this.#missing === undefined || this.#nextFallback >= fallbacks.length) return none;
    const asked: FallbackNode[] = [];
    for (;;) {
      const fallback = fallbacks[this.#nextFallback];
      const target = fallback === undefined ? undefined : this.#takeMissing();
      if (fallback === undefined || target === undefined) return asked;
      this.#nextFallback++;
      this.#fallbackNodes ??= new Map();
      this.#fallbackNodes.set(fallback, target);
      this.#askedBits |= this.#bitOf(target);
      asked.push({ fallback, target });
    }
  }

  /** The node keeps the record durably for an unreachable home. */
  stoodIn(fallback: NodeId): void {
    const target = this.#endFallback(fallback);
    if (target !== undefined) this.#hintedBits |= this.#bitOf(target) & ~this.#ackedBits;
  }

  fallbackFailed(fallback: NodeId, reason: ReplicaFailureReason): void {
    const target = this.#endFallback(fallback);
    if (target === undefined) return;
    this.#noteFailure(fallback, reason);
    // The home may have answered by itself meanwhile.
    if ((this.#ackedBits & this.#bitOf(target)) !== 0) return;
    this.#missing ??= [];
    this.#missing.unshift(target);
  }

  /** The time is up. Homes that have not answered no longer count. */
  expire(): void {
    for (const node of this.#options.homes) this.failed(node, 'timed-out');
    for (const fallback of [...(this.#fallbackNodes?.keys() ?? none)])
      this.fallbackFailed(fallback, 'timed-out');
    this.#nextFallback = Number.POSITIVE_INFINITY;
  }

  step(): WriteStep {
    const { groups, fallbacks = none } = this.#options;
    const heldBits = this.#ackedBits | this.#hintedBits;
    let isMet = true;
    for (let at = 0; at < groups.length; at++) {
      const { responses } = groups[at] as ResponseGroup;
      const bits = this.#bitsOfGroup(at);
      const held = countBits(heldBits & bits);
      if (held >= responses) continue;
      isMet = false;
      const silent = countBits(this.#silentBits & bits);
      if (held + silent >= responses) continue;
      // If a home has not answered, both the home and its stand-in are counted. That is too optimistic until one of the two has
      // answered.
      const asked = countBits(this.#askedBits & bits);
      const toAsk = Math.max(0, Math.min(fallbacks.length - this.#nextFallback, this.#missingIn(bits)));
      if (held + silent + asked + toAsk < responses) return { kind: 'unmet' };
    }
    return isMet ? { kind: 'done' } : { kind: 'wait' };
  }

  /** True once every home has answered or failed: nothing more will come. */
  get settled(): boolean {
    return this.#silentBits === 0;
  }

  /** What the first group that lacks answers needs, and how many it has. The first group of all, when none lacks any. */
  get shortfall(): { readonly required: number; readonly answered: number } {
    const { groups } = this.#options;
    const heldBits = this.#ackedBits | this.#hintedBits;
    let shortfall: { readonly required: number; readonly answered: number } | undefined;
    for (const [at, { responses }] of groups.entries()) {
      const responded = countBits(heldBits & this.#bitsOfGroup(at));
      if (responded < responses) return { required: responses, answered: responded };
      shortfall ??= { required: responses, answered: responded };
    }
    assert(shortfall !== undefined, 'a level needs a group');
    return shortfall;
  }

  get acked(): number {
    return countBits(this.#ackedBits);
  }

  /** Of those acknowledged, how many had fsynced. */
  get synced(): number {
    return countBits(this.#syncedBits);
  }

  /** Nodes that keep the record for a home that is away, each for another home. */
  get hinted(): number {
    return countBits(this.#hintedBits);
  }

  get failures(): readonly ReplicaFailure[] {
    return this.#failures ?? none;
  }

  /**
   * Removes a home from the list of those that miss the write: the one whose hint helps most of the groups that lack answers. A
   * group lacks answers if those that it has and those that are still expected are too few. Homes that are probably down are not
   * expected to answer.
   */
  #takeMissing(): NodeId | undefined {
    const { groups } = this.#options;
    const heldBits = this.#ackedBits | this.#hintedBits;
    let best = -1;
    let bestHelps = 0;
    for (const [index, node] of (this.#missing ?? none).entries()) {
      let helps = 0;
      for (let at = 0; at < groups.length; at++) {
        const bits = this.#bitsOfGroup(at);
        if ((bits & this.#bitOf(node)) === 0) continue;
        const awaited =
          countBits(this.#silentBits & ~this.#downBits & bits) + countBits(this.#askedBits & bits);
        if (countBits(heldBits & bits) + awaited < (groups[at] as ResponseGroup).responses) helps++;
      }
      if (helps <= bestHelps) continue;
      best = index;
      bestHelps = helps;
    }
    return best < 0 ? undefined : this.#missing?.splice(best, 1)[0];
  }

  /** The home for which this node was asked to keep a hint. The request has ended. */
  #endFallback(fallback: NodeId): NodeId | undefined {
    const target = this.#fallbackNodes?.get(fallback);
    if (target === undefined) return undefined;
    this.#fallbackNodes?.delete(fallback);
    this.#askedBits &= ~this.#bitOf(target);
    return target;
  }

  /** 0 for a node that is no home. */
  #bitOf(node: NodeId): number {
    const at = this.#options.homes.indexOf(node);
    return at < 0 ? 0 : 1 << at;
  }

  #bitsOf(nodes: readonly NodeId[]): number {
    let bits = 0;
    for (const node of nodes) bits |= this.#bitOf(node);
    return bits;
  }

  #bitsOfGroup(at: number): number {
    return this.#groupBits === undefined ? allBits : (this.#groupBits[at] as number);
  }

  /** The bit of a home that had not answered until now. 0 for all other nodes. */
  #firstResponse(node: NodeId): number {
    const bit = this.#bitOf(node) & this.#silentBits;
    this.#silentBits &= ~bit;
    return bit;
  }

  #missingIn(bits: number): number {
    return this.#missing === undefined ? 0 : countBits(this.#bitsOf(this.#missing) & bits);
  }

  #noteFailure(node: NodeId, reason: ReplicaFailureReason): void {
    this.#failures ??= [];
    this.#failures.push({ node, reason });
  }

  #forget(replica: NodeId): void {
    const at = this.#missing?.indexOf(replica) ?? -1;
    if (at >= 0) this.#missing?.splice(at, 1);
  }
}
