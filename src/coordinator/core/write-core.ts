/**
 * The state machine of a replicated write. The caller reports each replica's response. The core decides when the level is met and
 * which fallback nodes to use (a sloppy quorum; Dynamo, section 4.6). Compare add_result, enough and response in riak_kv_put_core.
 *
 * A replica counts once in each of its groups, through either its own acknowledgment or a hint on a fallback node. The write is
 * done when every group has its required responses.
 *
 * A majority relies on a new store only as far as a read does (`meetsGroup`). Such a store can't report that a write is outranked by
 * one that its predecessor had. And if the predecessor returns, only the replicas that have met the new store can tell.
 */

import { assert } from '../../core/assert.ts';
import {
  allBits,
  bitsOfGroups,
  countBits,
  quorumOf,
  type RegionOf,
  type ResponseGroup,
  replicasMax,
} from '../../core/consistency-level.ts';
import type { ReplicaFailure, ReplicaFailureReason } from '../../core/failure.ts';
import { type OperationError, type Shortfall, shortfallOf, unmetLevel } from '../../core/failure.ts';
import type { NodeId } from '../../core/identity.ts';
import { areRegional, isReliable, type PartitionState } from '../../core/partition-state.ts';
import { meetsGroup } from './read-responses.ts';
import { replaceable } from './regional-handoff.ts';

export type WriteStep =
  | { readonly kind: 'wait' }
  | { readonly kind: 'done' }
  /** The remaining nodes can't satisfy the level. The write may still have been applied. */
  | { readonly kind: 'unmet' };

export interface WriteCoreOptions {
  /** All nodes of all groups, without duplicates. The record is sent to each of them. */
  readonly replicas: readonly NodeId[];
  /** See `Requirement`. */
  readonly groups: readonly ResponseGroup[];
  /** True if only fsynced acknowledgments count. */
  readonly syncedOnly: boolean;
  /**
   * For sloppy handoff, the fallback nodes in order of preference. A hint stored for a replica counts as that
   * replica's response.
   */
  readonly fallbacks?: readonly NodeId[];
  /** For sloppy handoff, the replicas that are probably down. They may still respond, but the write doesn't wait for them. */
  readonly down?: readonly NodeId[];
  /** If set, a fallback node stores hints only for replicas in its own region. */
  readonly regionOf?: RegionOf | undefined;
}

/** `held` means that the replica has acknowledged the write or has a hint on a fallback node. A new store counts as `failed`. */
export type ReplicaState = 'held' | 'silent' | 'failed';

/** A node that is asked to store a hint for an unreachable replica. */
export interface FallbackNode {
  readonly fallback: NodeId;
  readonly target: NodeId;
}

const none: readonly never[] = [];

/**
 * Every write creates an instance of this class, so its lists are allocated only if a replica fails or is
 * down.
 */
export class WriteCore {
  readonly #options: WriteCoreOptions;
  /** One bitmask per group (see `bitsOfGroups`). In every bitmask of this class, bit i represents `replicas[i]`. */
  readonly #groupBits: readonly number[] | undefined;
  /** The replicas that have not responded yet. Only a replica's first response counts. */
  #silentBits: number;
  #ackedBits = 0;
  #syncedBits = 0;
  /** The replicas that have not acknowledged the write but have a hint on a fallback node. */
  #hintedBits = 0;
  #downBits = 0;
  /** The replicas that acknowledged the write, but have kept a later version. */
  #outrankedBits = 0;
  /** The replicas that acknowledged the write from a store that hasn't synced with the other replicas yet. */
  #distrustedBits = 0;
  #failures: ReplicaFailure[] | undefined;
  /** The queue of replicas that missed the write and have not been assigned a fallback node yet. */
  #missing: NodeId[] | undefined;
  /** The target replica of each pending request to a fallback node. */
  #fallbackNodes: Map<NodeId, NodeId> | undefined;
  /** The target replicas in `#fallbackNodes`, as a bitmask. */
  #askedBits = 0;
  /** The fallback nodes that have not been asked yet. */
  #unasked: readonly NodeId[];

  constructor(options: WriteCoreOptions) {
    this.#options = options;
    const { replicas, groups, down = none, fallbacks = none } = options;
    this.#unasked = fallbacks;
    assert(replicas.length <= replicasMax, 'a key can have at most 30 replicas');
    this.#silentBits = 2 ** replicas.length - 1;
    this.#groupBits = bitsOfGroups(groups, replicas);
    if (down.length > 0) {
      this.#missing = [...down];
      this.#downBits = this.#bitsOf(down);
    }
  }

  acknowledged(node: NodeId, synced: boolean, state?: PartitionState, isOutranked = false): void {
    if (this.#options.syncedOnly && !synced) {
      this.failed(node, 'not-synced');
      return;
    }
    const bit = this.#firstResponse(node);
    if (bit === 0) return;
    this.#ackedBits |= bit;
    if (synced) this.#syncedBits |= bit;
    if (isOutranked) this.#outrankedBits |= bit;
    if (!isReliable(state, areRegional(this.#options.groups))) this.#distrustedBits |= bit;
    // Stop counting the replica's hint, or the replica would count twice.
    this.#hintedBits &= ~bit;
    this.#forget(node);
  }

  /** `canBeHinted` is true if a hint could deliver the write to the replica. */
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
   * Returns the fallback nodes to contact now, each paired with a different replica. It returns only as many as are needed to make
   * up for the replicas that can't respond, and returns each pair only once. Report each result with `fallbackStored` or
   * `fallbackFailed`.
   */
  fallbackNodes(): readonly FallbackNode[] {
    if (this.#missing === undefined || this.#unasked.length === 0) return none;
    const asked: FallbackNode[] = [];
    for (const fallback of this.#unasked) {
      const target = this.#takeMissing(fallback);
      if (target === undefined) continue;
      this.#unasked = this.#unasked.filter((node) => node !== fallback);
      this.#fallbackNodes ??= new Map();
      this.#fallbackNodes.set(fallback, target);
      this.#askedBits |= this.#bitOf(target);
      asked.push({ fallback, target });
    }
    return asked;
  }

  /** Records that the fallback node has durably stored its hint. */
  fallbackStored(fallback: NodeId): void {
    const target = this.#endFallback(fallback);
    if (target !== undefined) this.#hintedBits |= this.#bitOf(target) & ~this.#ackedBits;
  }

  fallbackFailed(fallback: NodeId, reason: ReplicaFailureReason): void {
    const target = this.#endFallback(fallback);
    if (target === undefined) return;
    this.#noteFailure(fallback, reason);
    // The replica itself may have acknowledged the write by now.
    if ((this.#ackedBits & this.#bitOf(target)) !== 0) return;
    this.#missing ??= [];
    this.#missing.unshift(target);
  }

  /** Marks all outstanding requests that count toward the level as timed out. */
  expire(): void {
    const { replicas, groups } = this.#options;
    for (const node of replicas)
      if (groups.some(({ nodes }) => nodes.includes(node))) this.failed(node, 'timed-out');
    for (const fallback of [...(this.#fallbackNodes?.keys() ?? none)])
      this.fallbackFailed(fallback, 'timed-out');
    this.#unasked = none;
  }

  step(): WriteStep {
    const { groups } = this.#options;
    const heldBits = this.#ackedBits | this.#hintedBits;
    let isMet = true;
    for (let at = 0; at < groups.length; at++) {
      const group = groups[at] as ResponseGroup;
      const bits = this.#bitsOfGroup(at);
      if (this.#meets(group, heldBits & bits)) continue;
      isMet = false;
      const silent = countBits(this.#silentBits & bits);
      if (this.#meets(group, heldBits & bits, silent)) continue;
      // The total may be too high. A replica is counted twice if its own response and its fallback node's
      // response are both pending.
      const asked = countBits(this.#askedBits & bits);
      const toAsk = this.#replaceableIn(bits);
      if (!this.#meets(group, heldBits & bits, silent + asked + toAsk)) return { kind: 'unmet' };
    }
    return isMet ? { kind: 'done' } : { kind: 'wait' };
  }

  /**
   * Returns `latest` if a majority of every group had no later version, so that no later version was acknowledged before the write
   * began. Returns `open` if the replicas that haven't responded can still complete those majorities.
   */
  rank(): 'latest' | 'open' | 'outranked' {
    if (this.#outrankedBits === 0) return 'latest';
    const keptBits = (this.#ackedBits | this.#hintedBits) & ~this.#outrankedBits;
    const areMajorities = (bits: number): boolean =>
      this.#options.groups.every(({ nodes }, at) =>
        this.#meets({ nodes, responses: quorumOf(nodes.length) }, bits & this.#bitsOfGroup(at)),
      );
    if (areMajorities(keptBits)) return 'latest';
    return areMajorities(keptBits | this.#silentBits) ? 'open' : 'outranked';
  }

  stateOf(replica: NodeId): ReplicaState {
    const bit = this.#bitOf(replica);
    if (((this.#ackedBits | this.#hintedBits) & ~this.#distrustedBits & bit) !== 0) return 'held';
    return (this.#silentBits & bit) === 0 ? 'failed' : 'silent';
  }

  /**
   * The response counts of the first group that has too few responses. If the level is met, the counts
   * describe the first group.
   */
  get shortfall(): Shortfall {
    const { groups } = this.#options;
    const heldBits = this.#ackedBits | this.#hintedBits;
    let shortfall: Shortfall | undefined;
    for (const [at, group] of groups.entries()) {
      const bits = heldBits & this.#bitsOfGroup(at);
      if (!this.#meets(group, bits)) return shortfallOf(group, countBits(bits & ~this.#distrustedBits));
      shortfall ??= shortfallOf(group, countBits(bits));
    }
    assert(shortfall !== undefined, 'a level must have at least one group');
    return shortfall;
  }

  get acked(): number {
    return countBits(this.#ackedBits);
  }

  /** The number of replicas that fsynced the write before acknowledging it. */
  get synced(): number {
    return countBits(this.#syncedBits);
  }

  /** The number of unavailable replicas that have a hint on a fallback node. */
  get hinted(): number {
    return countBits(this.#hintedBits);
  }

  get failures(): readonly ReplicaFailure[] {
    const distrusted = this.#options.replicas.filter((_, at) => (this.#distrustedBits & (1 << at)) !== 0);
    return [...(this.#failures ?? none), ...distrusted.map((node) => ({ node, reason: 'syncing' }) as const)];
  }

  /** Returns true if the group's replicas in `bits` meet its level, together with `more` responses that are still to come. */
  #meets(group: ResponseGroup, bits: number, more = 0): boolean {
    const responded = countBits(bits) + more;
    if (this.#distrustedBits === 0) return responded >= group.responses;
    const trusted = countBits(bits & ~this.#distrustedBits) + more;
    return meetsGroup(group, Math.min(responded, group.nodes.length), trusted);
  }

  /**
   * Picks the replica that `fallback` should store a hint for, and removes that replica from `#missing`. Each
   * replica is ranked by how many of its groups need more responses. A group needs more if its received and
   * expected responses together don't meet the level. Replicas that are probably down are not expected to
   * respond.
   */
  #takeMissing(fallback: NodeId): NodeId | undefined {
    const { groups, regionOf } = this.#options;
    const heldBits = this.#ackedBits | this.#hintedBits;
    let best = -1;
    let bestHelps = 0;
    for (const [index, node] of (this.#missing ?? none).entries()) {
      if (regionOf?.(node) !== regionOf?.(fallback)) continue;
      let helps = 0;
      for (let at = 0; at < groups.length; at++) {
        const bits = this.#bitsOfGroup(at);
        if ((bits & this.#bitOf(node)) === 0) continue;
        const awaited =
          countBits(this.#silentBits & ~this.#downBits & bits) + countBits(this.#askedBits & bits);
        if (!this.#meets(groups[at] as ResponseGroup, heldBits & bits, awaited)) helps++;
      }
      if (helps <= bestHelps) continue;
      best = index;
      bestHelps = helps;
    }
    return best < 0 ? undefined : this.#missing?.splice(best, 1)[0];
  }

  /** Ends the request to a fallback node and returns its target replica. */
  #endFallback(fallback: NodeId): NodeId | undefined {
    const target = this.#fallbackNodes?.get(fallback);
    if (target === undefined) return undefined;
    this.#fallbackNodes?.delete(fallback);
    this.#askedBits &= ~this.#bitOf(target);
    return target;
  }

  /** Returns 0 if the node is not a replica. */
  #bitOf(node: NodeId): number {
    const at = this.#options.replicas.indexOf(node);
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

  /** Marks a replica as having responded. Returns its bit, or 0 if the node has already responded or is not a replica. */
  #firstResponse(node: NodeId): number {
    const bit = this.#bitOf(node) & this.#silentBits;
    this.#silentBits &= ~bit;
    return bit;
  }

  /** Returns how many of a group's missing replicas can still get a fallback node. */
  #replaceableIn(bits: number): number {
    const { regionOf = () => undefined } = this.#options;
    const missing = (this.#missing ?? none).filter((node) => (this.#bitOf(node) & bits) !== 0);
    return replaceable(missing, this.#unasked, regionOf);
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

export function writeFailure({ shortfall, failures }: WriteCore, alive: number): OperationError {
  // The coordinating replica has the write even if all other replicas failed.
  return unmetLevel({ outcome: 'unknown', ...shortfall, alive, failures });
}
