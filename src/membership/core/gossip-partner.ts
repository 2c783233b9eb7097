/**
 * Selects the partners for a gossip round, like Cassandra's Gossiper. A round always includes a live node. It
 * sometimes includes a failed node, so that both sides of a healed network partition reconnect. It also
 * sometimes includes a seed, so that isolated groups merge.
 */

/** The inputs to `choosePartners`. `pick` returns a uniform random number in [0, 1), and is called once per random choice. */
export interface PartnerChoice {
  readonly up: readonly string[];
  readonly failed: readonly string[];
  /** The seed nodes, excluding this node. */
  readonly seeds: readonly string[];
  readonly pick: () => number;
}

/** Returns one to three distinct nodes, or none if there are no other nodes. */
export function choosePartners({ up, failed, seeds, pick }: PartnerChoice): readonly string[] {
  const chosen = new Set<string>();
  const choose = (nodes: readonly string[]): void => {
    const node = nodes[Math.floor(pick() * nodes.length)];
    if (node !== undefined) chosen.add(node);
  };
  choose(up);
  if (pick() < failed.length / (up.length + 1)) choose(failed);
  const seedMet = seeds.some((seed) => chosen.has(seed));
  // A seed may be an isolated node's only way to reconnect. Seeds are chosen less often as the cluster grows, to avoid overloading
  // them.
  if (!seedMet && pick() < seeds.length / (up.length + failed.length)) choose(seeds);
  return [...chosen];
}
