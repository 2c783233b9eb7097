/** Works out which buckets the cluster or a region can still serve at their default levels. */

import { ConsistencyLevel } from '../../gen/kindred/v1/types_pb.ts';
import { type PlacementTable, regionsByRank } from '../../ui/ring-slices.ts';

export interface PlacedBucket {
  readonly name: string;
  /** The default read and write levels. */
  readonly levels: readonly ConsistencyLevel[];
  /** The table for all regions. */
  readonly table: PlacementTable;
}

export interface Shortage {
  readonly bucket: string;
  /** The fraction of the keys that lack replicas for the bucket's default read or write level. */
  readonly share: number;
}

/** Returns the buckets in which a request through `region` finds too few replicas for some key. */
export function shortagesOf(
  buckets: readonly PlacedBucket[],
  region: string,
  down: readonly string[],
): Shortage[] {
  // Many buckets share a table and a level, and a table can have 65,536 partitions.
  const known = new Map<PlacementTable, Map<ConsistencyLevel, number>>();
  const shareAt = (table: PlacementTable, level: ConsistencyLevel): number => {
    const levels = known.get(table) ?? new Map<ConsistencyLevel, number>();
    const share = levels.get(level) ?? shareLacking(table, groupsOf(table, level, region), down);
    known.set(table, levels.set(level, share));
    return share;
  };
  return buckets
    .map(({ name, table, levels }) => ({
      bucket: name,
      share: Math.max(...levels.map((level) => shareAt(table, level))),
    }))
    .filter(({ share }) => share > 0);
}

/** A level needs `needed` of the replicas at these positions in a partition's list. */
interface Group {
  readonly ranks: readonly number[];
  readonly needed: number;
}

function groupsOf(table: PlacementTable, level: ConsistencyLevel, region: string): Group[] {
  const regions = regionsByRank(table);
  const all = [...regions.keys()];
  const ranksIn = (name: string | undefined): number[] => all.filter((rank) => regions[rank] === name);
  const local = regions.includes(region) ? ranksIn(region) : all;
  const majority = (ranks: readonly number[]): Group => ({ ranks, needed: Math.floor(ranks.length / 2) + 1 });
  switch (level) {
    case ConsistencyLevel.ANY:
      return [];
    case ConsistencyLevel.ONE:
      return [{ ranks: all, needed: 1 }];
    case ConsistencyLevel.TWO:
      return [{ ranks: all, needed: 2 }];
    case ConsistencyLevel.THREE:
      return [{ ranks: all, needed: 3 }];
    case ConsistencyLevel.ALL:
      return [{ ranks: all, needed: all.length }];
    case ConsistencyLevel.LOCAL_ONE:
      return [{ ranks: local, needed: 1 }];
    case ConsistencyLevel.LOCAL_QUORUM:
      return [majority(local)];
    case ConsistencyLevel.EACH_QUORUM:
      return [...new Set(regions)].map((name) => majority(ranksIn(name)));
    default:
      return [majority(all)];
  }
}

function shareLacking(
  { nodes, homes, replication }: PlacementTable,
  groups: readonly Group[],
  down: readonly string[],
): number {
  const isUp = nodes.map(({ id }) => !down.includes(id));
  let lacking = 0;
  for (let first = 0; first < homes.length; first += replication) {
    const upIn = ({ ranks }: Group): number => ranks.filter((rank) => isUp[homes[first + rank] ?? -1]).length;
    if (groups.some((group) => upIn(group) < group.needed)) lacking++;
  }
  return (lacking * replication) / homes.length;
}
