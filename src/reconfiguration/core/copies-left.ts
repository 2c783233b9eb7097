import type { ClusterMap } from '../../core/cluster-map/cluster-map.ts';
import type { NodeId, PartitionId } from '../../core/identity.ts';
import { Placement } from '../../core/layout/placement.ts';
import { replicationText } from '../../core/layout/regions.ts';
import type { Hash64 } from '../../core/layout/token.ts';

/**
 * Counts the copies that survive the loss of some members. In a cluster without regions, the counts describe
 * the buckets with the lowest replication factor. In a cluster with regions, they describe the worst-affected
 * buckets.
 */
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
  const fewest = Math.min(...buckets.map(({ replication }) => replication));
  const candidates = buckets.filter(
    ({ copies, replication }) => copies !== undefined || replication === fewest,
  );
  const counts = [...new Map(candidates.map((each) => [replicationText(each), each])).values()].map(
    (bucket) => {
      const { replication } = bucket;
      const placement = new Placement({ version: 1, members, replication, partitions }, bucket, hash);
      let [one, none] = [0, 0];
      for (let id = 0; id < partitions; id++) {
        const left = placement.replicas(id as PartitionId).filter((node) => !lost.includes(node)).length;
        if (left === 1) one++;
        if (left === 0) none++;
      }
      return { copies: replication, partitions, one, none };
    },
  );
  return counts.sort((a, b) => b.none - a.none || b.one - a.one)[0] as CopiesLeft;
}
