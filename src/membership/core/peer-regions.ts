/**
 * What failure detection knows about regions: which peers are remote, how far away they are, and whose
 * reports count. A network partition between regions must never affect how a node sees its own region. In a
 * cluster without regions, every peer is local.
 */

/** Returns a member's region, or `undefined` if the cluster has no regions. */
export type RegionOfNode = (node: string) => string | undefined;

/**
 * The longest supported round-trip time between regions. It is also the initial estimate for a region that
 * hasn't responded yet.
 */
export const regionRoundTripMsMax = 300;

export class PeerRegions {
  readonly regionOf: RegionOfNode;
  readonly #self: string;
  /**
   * The last measured round-trip time to each remote region. The value is kept while the region is
   * unreachable.
   */
  readonly #roundTripsMs = new Map<string | undefined, number>();

  constructor(self: string, regionOf: RegionOfNode = () => undefined) {
    this.#self = self;
    this.regionOf = regionOf;
  }

  isRemote(node: string): boolean {
    const own = this.regionOf(this.#self);
    return own !== undefined && this.regionOf(node) !== own;
  }

  /**
   * Returns true if `witness` may probe `node` or report on it. The witness must share a region with either
   * this node or `node`. A witness in a third region would report on a link that this node doesn't use to
   * reach `node`.
   */
  isWitness(witness: string, node: string): boolean {
    return !this.isRemote(witness) || this.regionOf(witness) === this.regionOf(node);
  }

  /** Returns the round-trip time to a peer's region, or 0 for a peer in the local region. */
  roundTripMs(node: string): number {
    if (!this.isRemote(node)) return 0;
    return this.#roundTripsMs.get(this.regionOf(node)) ?? regionRoundTripMsMax;
  }

  /**
   * Updates the round-trip time to a remote node's region. The estimate comes from the region's fastest peer,
   * so that one overloaded peer can't distort it.
   */
  measured(node: string, peers: ReadonlyMap<string, { readonly roundTripMs: number }>): void {
    if (!this.isRemote(node)) return;
    const region = this.regionOf(node);
    let leastMs = regionRoundTripMsMax;
    for (const [peer, { roundTripMs }] of peers)
      if (this.regionOf(peer) === region) leastMs = Math.min(leastMs, roundTripMs);
    this.#roundTripsMs.set(region, leastMs);
  }
}
