/** Reduces a placement table to as many slices as the eye can tell apart. */

export interface PlacementTable {
  readonly partitionBits: number;
  readonly replication: number;
  readonly nodes: readonly { readonly id: string; readonly region?: string | undefined }[];
  readonly homes: readonly number[];
}

export const slicesMax = 128;

/** Returns the position of a hexadecimal ring token, from 0 up to but not including 1. */
export function positionOf(token: string): number {
  return Number.parseInt(token.slice(0, 8), 16) / 2 ** 32;
}

export function partitionOf(table: PlacementTable, token: string): number {
  return Math.floor(positionOf(token) * 2 ** table.partitionBits);
}

/** Returns the IDs of the partition's replicas in preference order. */
export function replicasOf({ homes, nodes, replication }: PlacementTable, partition: number): string[] {
  return homes
    .slice(partition * replication, (partition + 1) * replication)
    .map((index) => nodes[index]?.id ?? '');
}

/** Returns the region of each position in a partition's list of replicas, which is the same for all partitions. */
export function regionsByRank({ homes, nodes, replication }: PlacementTable): (string | undefined)[] {
  return homes.slice(0, replication).map((index) => nodes[index]?.region);
}

export type Track = readonly [outer: number, inner: number];

const plainTracks: readonly Track[] = [
  [94, 80],
  [78, 72],
  [70, 65],
  [63, 60],
  [58, 55],
];

/** Returns the radii of the ring's tracks. With several regions, each region has a band, in which its first replica is the widest. */
export function tracksOf(table: PlacementTable): readonly Track[] {
  const regions = regionsByRank(table);
  const bands = new Set(regions).size;
  if (bands < 2) return plainTracks.slice(0, table.replication);
  // In units, a band's first track is 6 wide and has a gap of 4 before it. Other tracks are 3 wide, with a gap of 1.
  const unit = 41 / (10 * bands - 4 + 4 * (regions.length - bands));
  let radius = 94 + 4 * unit;
  return regions.map((region, rank) => {
    const [gap, width] = region === regions[rank - 1] ? [1, 3] : [4, 6];
    radius -= (gap + width) * unit;
    return [radius + width * unit, radius];
  });
}

/** Returns the replicas of each slice's first partition. The slice that contains the token shows the token's partition. */
export function slicesOf(table: PlacementTable, token?: string): string[][] {
  const partitions = 2 ** table.partitionBits;
  const width = Math.max(1, partitions / slicesMax);
  const marked = token === undefined ? -1 : partitionOf(table, token);
  return Array.from({ length: partitions / width }, (_, slice) =>
    replicasOf(table, Math.floor(marked / width) === slice ? marked : slice * width),
  );
}
