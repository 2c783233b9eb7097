/** Works out which buckets each region can still serve at their default levels. */

import { ConsistencyLevel } from '../../gen/kindred/v1/types_pb.ts';
import { type PlacementTable, regionsByRank } from '../../ui/ring-slices.ts';

export interface PlacedBucket {
  readonly name: string;
  /** The default read and write levels. */
  readonly levels: readonly ConsistencyLevel[];
  /** The table for all regions. */
  readonly table: PlacementTable;
}

/** Returns the names of the buckets in which a request through `region` finds too few replicas for some key. */
export function shortBuckets(
  buckets: readonly PlacedBucket[],
  region: string,
  down: readonly string[],
): string[] {
  // Many buckets share a table and a level, and a table can have 65,536 partitions.
  const known = new Map<PlacementTable, Map<ConsistencyLevel, boolean>>();
  const isMet = (table: PlacementTable, level: ConsistencyLevel): boolean => {
    const levels = known.get(table) ?? new Map<ConsistencyLevel, boolean>();
    const met =
      levels.get(level) ?? groupsOf(table, level, region).every((group) => isEnough(table, group, down));
    known.set(table, levels.set(level, met));
    return met;
  };
  return buckets
    .filter(({ table, levels }) => !levels.every((level) => isMet(table, level)))
    .map(({ name }) => name);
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

function isEnough(
  { nodes, homes, replication }: PlacementTable,
  { ranks, needed }: Group,
  down: readonly string[],
): boolean {
  const isUp = nodes.map(({ id }) => !down.includes(id));
  for (let first = 0; first < homes.length; first += replication)
    if (ranks.filter((rank) => isUp[homes[first + rank] ?? -1]).length < needed) return false;
  return true;
}
