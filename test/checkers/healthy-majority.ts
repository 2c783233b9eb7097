/**
 * Decides from the recorded faults when a bucket has a healthy majority. A set of nodes is a *healthy majority* for a period if:
 *
 * - none of its nodes has an outage in the period,
 * - no link between two of its nodes has an outage in the period, and
 * - it includes a majority of the replicas of every partition, in every placement that is in use in the period.
 *
 * Whatever happens to the other nodes and their links is irrelevant.
 */

export interface Period {
  readonly fromMs: number;
  readonly untilMs: number;
}

/** A period in which a node, or its link to `peer`, was down or impaired. */
export interface Outage extends Period {
  readonly node: string;
  readonly peer?: string;
}

/** The distinct replica sets of a bucket's partitions. */
export interface PlacementPeriod extends Period {
  readonly replicaSets: readonly (readonly string[])[];
}

export interface ClusterHealth {
  readonly outages: readonly Outage[];
  readonly placements: readonly PlacementPeriod[];
}

export interface HealthyPeriod extends Period {
  /** The healthy majority. */
  readonly nodes: readonly string[];
  /** True if another replica had an outage at the start of the period. */
  readonly isDegraded: boolean;
}

/** Returns the first period of `forMs` that starts at or after `earliestMs` and has a healthy majority that `isEnough` accepts. */
export function firstHealthyPeriod(
  health: ClusterHealth,
  earliestMs: number,
  forMs: number,
  isEnough: (nodes: readonly string[], replicas: readonly string[]) => boolean = () => true,
): HealthyPeriod | undefined {
  const endsMs = [...health.outages, ...health.placements].map(({ untilMs }) => untilMs);
  const laterMs = endsMs.filter((ms) => ms > earliestMs && Number.isFinite(ms)).sort((a, b) => a - b);
  for (const fromMs of new Set([earliestMs, ...laterMs])) {
    const untilMs = fromMs + forMs;
    const overlaps = (period: Period): boolean => period.fromMs < untilMs && fromMs < period.untilMs;
    const sets = health.placements.filter(overlaps).flatMap(({ replicaSets }) => replicaSets);
    const replicas = [...new Set(sets.flat())].sort();
    const outages = health.outages.filter(overlaps);
    const isMajority = (nodes: readonly string[]): boolean =>
      isEnough(nodes, replicas) &&
      sets.every((set) => 2 * set.filter((node) => nodes.includes(node)).length > set.length);
    const nodes = sets.length === 0 ? undefined : withoutOutages(replicas, outages, isMajority);
    if (nodes === undefined) continue;
    const isDegraded = outages.some((outage) => outage.fromMs <= fromMs && replicas.includes(outage.node));
    return { fromMs, untilMs, nodes, isDegraded };
  }
  return undefined;
}

/** Removes nodes until no outage affects the rest. Either end of a link can be removed, so both are tried. */
function withoutOutages(
  nodes: readonly string[],
  outages: readonly Outage[],
  isMajority: (nodes: readonly string[]) => boolean,
): readonly string[] | undefined {
  if (!isMajority(nodes)) return undefined;
  const outage = outages.find(({ node, peer = node }) => nodes.includes(node) && nodes.includes(peer));
  if (outage === undefined) return nodes;
  const without = (removed: string): readonly string[] | undefined =>
    withoutOutages(
      nodes.filter((node) => node !== removed),
      outages,
      isMajority,
    );
  return without(outage.node) ?? (outage.peer === undefined ? undefined : without(outage.peer));
}
