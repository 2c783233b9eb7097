import type { NodeId, PartitionId } from '../identity.ts';
import { Placement } from '../layout/placement.ts';
import type { Hash64 } from '../layout/token.ts';
import type { ClusterMap } from './cluster-map.ts';

/** The copies that survive the loss of some members, for the buckets with the lowest replication factor. */
export interface CopiesLeft {
  /** The replication factor. */
  readonly copies: number;
  readonly partitions: number;
  /** The number of partitions with one surviving copy. */
  readonly one: number;
  /** The number of partitions with no surviving copy. */
  readonly none: number;
}

export function copiesLeft(
  { partitions, present: { members, buckets } }: Pick<ClusterMap, 'partitions' | 'present'>,
  lost: readonly NodeId[],
  hash: Hash64,
): CopiesLeft {
  const copies = Math.min(...buckets.map(({ replication }) => replication));
  const layout = { version: 1, members, replication: copies, partitions };
  const placement = new Placement(layout, copies, hash);
  let [one, none] = [0, 0];
  for (let id = 0; id < partitions; id++) {
    const left = placement.homes(id as PartitionId).filter((node) => !lost.includes(node)).length;
    if (left === 1) one++;
    if (left === 0) none++;
  }
  return { copies, partitions, one, none };
}
