/** Reduces a placement table to as many slices as the eye can tell apart. */

export interface PlacementTable {
  readonly partitionBits: number;
  readonly replication: number;
  readonly nodes: readonly { readonly id: string }[];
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

/** Returns the replicas of each slice's first partition. The slice that contains the token shows the token's partition. */
export function slicesOf(table: PlacementTable, token?: string): string[][] {
  const partitions = 2 ** table.partitionBits;
  const width = Math.max(1, partitions / slicesMax);
  const marked = token === undefined ? -1 : partitionOf(table, token);
  return Array.from({ length: partitions / width }, (_, slice) =>
    replicasOf(table, Math.floor(marked / width) === slice ? marked : slice * width),
  );
}
