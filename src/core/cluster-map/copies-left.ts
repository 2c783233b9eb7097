/** What is left of the keys when members are lost with their disks. */

import type { NodeId, PartitionId } from '../identity.ts';
import { Placement } from '../layout/placement.ts';
import type { Hash64 } from '../layout/token.ts';
import type { ClusterMap } from './cluster-map.ts';

/** Of the buckets with the fewest copies. */
export interface CopiesLeft {
  /** Copies of each key before. */
  readonly copies: number;
  readonly partitions: number;
  /** Partitions of which one copy is left. */
  readonly one: number;
  /** Partitions of which none is left. */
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
