/**
 * The Paxos proposer's state for one ballot. After collecting promises, the proposer picks the map that was accepted with the
 * highest ballot, because that map may already have been chosen. It proposes its own map only if no voter has accepted one.
 */

import { type Electorate, mayVote } from '../../../core/cluster-map/voters.ts';
import type { NodeId } from '../../../core/identity.ts';
import type { AcceptedMap } from './acceptor.ts';

export type BallotStep =
  | { readonly kind: 'prepare' }
  | { readonly kind: 'accept'; readonly map: string }
  | { readonly kind: 'decided'; readonly map: string };

export class BallotCount {
  readonly ballot: number;
  readonly #electorate: Electorate;
  readonly #own: string;
  readonly #promises = new Map<NodeId, AcceptedMap | undefined>();
  readonly #accepts = new Set<NodeId>();
  #map: string | undefined;

  /** `own` is the map to propose if no voter has accepted another. */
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

  /** Records a promise, along with any map that the voter had already accepted. */
  promised(node: NodeId, store: number, accepted: AcceptedMap | undefined): void {
    // Ignore late promises, because the map to propose is already fixed.
    if (this.#map !== undefined || !mayVote(this.#electorate, node, store)) return;
    this.#promises.set(node, accepted);
    if (this.#promises.size < this.#electorate.needed) return;
    let newest: AcceptedMap | undefined;
    for (const one of this.#promises.values()) {
      if (one !== undefined && one.ballot > (newest?.ballot ?? 0)) newest = one;
    }
    this.#map = newest?.map ?? this.#own;
  }

  /** Records that a voter accepted this ballot's map. */
  accepted(node: NodeId, store: number): void {
    if (this.#map !== undefined && mayVote(this.#electorate, node, store)) this.#accepts.add(node);
  }
}
