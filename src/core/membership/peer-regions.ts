/**
 * What failure detection knows about regions: which peers are remote, how far away they are, and whose reports count. A cut between
 * regions must never affect how a node sees its own region. In a cluster without regions, every peer is local.
 */

/** Returns a member's region, or `undefined` if the cluster has no regions. */
export type RegionOfNode = (node: string) => string | undefined;

/** The longest supported round trip between regions. It's also assumed for a region that hasn't responded yet. */
export const regionRoundTripMsMax = 300;

export class PeerRegions {
  readonly regionOf: RegionOfNode;
  readonly #self: string;
  /** The last known round trip to each remote region. It's kept during a cut. */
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
   * Returns true if `witness` may probe `node` or report on it, which requires that it's in this node's region or in that of `node`.
   * Any other witness would report on a link between regions that this node doesn't use to reach `node`.
   */
  isWitness(witness: string, node: string): boolean {
    return !this.isRemote(witness) || this.regionOf(witness) === this.regionOf(node);
  }

  /** Returns the round trip to the node's region, or 0 if that is this node's region. */
  roundTripMs(node: string): number {
    if (!this.isRemote(node)) return 0;
    return this.#roundTripsMs.get(this.regionOf(node)) ?? regionRoundTripMsMax;
  }

  /** Updates the round trip to a remote node's region. The fastest peer sets it, so that one overloaded peer doesn't distort it. */
  measured(node: string, peers: ReadonlyMap<string, { readonly roundTripMs: number }>): void {
    if (!this.isRemote(node)) return;
    const region = this.regionOf(node);
    let leastMs = regionRoundTripMsMax;
    for (const [peer, { roundTripMs }] of peers)
      if (this.regionOf(peer) === region) leastMs = Math.min(leastMs, roundTripMs);
    this.#roundTripsMs.set(region, leastMs);
  }
}
