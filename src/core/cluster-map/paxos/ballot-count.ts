/**
 * The proposing side of Paxos: one ballot for one map. It first collects promises, and then proposes the accepted map with the
 * greatest ballot, because that map may already have been decided. Only if there is none does it propose its own.
 */

import type { NodeId } from '../../identity.ts';
import type { AcceptedMap } from './acceptor.ts';
import { type Electorate, mayVote } from './voters.ts';

export type BallotStep =
  /** Ask voters for their promise. */
  | { readonly kind: 'prepare' }
  /** Ask voters to accept this map. */
  | { readonly kind: 'accept'; readonly map: string }
  | { readonly kind: 'decided'; readonly map: string };

export class BallotCount {
  readonly ballot: number;
  readonly #electorate: Electorate;
  readonly #own: string;
  readonly #promises = new Map<NodeId, AcceptedMap | undefined>();
  readonly #accepts = new Set<NodeId>();
  #map: string | undefined;

  /** `own`: the map to propose if no other one may have been decided. */
  constructor(ballot: number, electorate: Electorate, own: string) {
    this.ballot = ballot;
    this.#electorate = electorate;
    this.#own = own;
  }

  get step(): BallotStep {
    if (this.#map === undefined) return { kind: 'prepare' };
    const isDecided = this.#accepts.size >= this.#electorate.needed;
    return { kind: isDecided ? 'decided' : 'accept', map: this.#map };
  }

  /** A store has promised this ballot. `accepted`: what it had accepted before. */
  promised(node: NodeId, store: number, accepted: AcceptedMap | undefined): void {
    // Late promises change nothing: the map has been chosen.
    if (this.#map !== undefined || !mayVote(this.#electorate, node, store)) return;
    this.#promises.set(node, accepted);
    if (this.#promises.size < this.#electorate.needed) return;
    let newest: AcceptedMap | undefined;
    for (const one of this.#promises.values()) {
      if (one !== undefined && one.ballot > (newest?.ballot ?? 0)) newest = one;
    }
    this.#map = newest?.map ?? this.#own;
  }

  /** A store has accepted the map of this ballot. */
  accepted(node: NodeId, store: number): void {
    if (this.#map !== undefined && mayVote(this.#electorate, node, store)) this.#accepts.add(node);
  }
}
