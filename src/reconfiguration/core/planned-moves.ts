/** Counts the partition copies that a membership change moves. */

import type { Arrangement, ClusterMap, MapMember } from '../../core/cluster-map/cluster-map.ts';
import type { NodeId } from '../../core/identity.ts';
import { Placement } from '../../core/layout/placement.ts';
import { type Replication, replicationText } from '../../core/layout/regions.ts';
import type { Hash64 } from '../../core/layout/token.ts';

/** The data that a change moves. The counts are summed over the distinct placements of the buckets. */
export interface PlannedMoves {
  /** The number of partition copies that move to another node. */
  readonly copies: number;
  /** The total number of partition copies. */
  readonly of: number;
  /** One entry per member, including joining and leaving ones, sorted by ID. */
  readonly members: readonly PlannedMove[];
}

/** The partition counts of one member. */
export interface PlannedMove {
  readonly node: NodeId;
  readonly before: number;
  readonly after: number;
  /** The number of partitions that the member must copy. */
  readonly gains: number;
}

/** How a group of buckets is replicated before and after a change. */
type ReplicationPair = readonly [before: Replication, after: Replication];

/** Returns each bucket's replication before and after the change, without duplicate pairs. */
export function replicationPairs(present: Arrangement, next: Arrangement): readonly ReplicationPair[] {
  const later = new Map(next.buckets.map((bucket) => [bucket.name, bucket]));
  const pairs = present.buckets.map((bucket): ReplicationPair => [bucket, later.get(bucket.name) ?? bucket]);
  return [...new Map(pairs.map((pair) => [pair.map(replicationText).join(' '), pair])).values()];
}

export function movesTo(
  { partitions, present }: Pick<ClusterMap, 'partitions' | 'present'>,
  after: readonly MapMember[],
  pairs: readonly ReplicationPair[],
  hash: Hash64,
): PlannedMoves {
  const placed = (members: readonly MapMember[], wanted: Replication): Placement =>
    new Placement({ version: 1, members, replication: wanted.replication, partitions }, wanted, hash);
  const placements = pairs.map(([was, is]) => [placed(present.members, was), placed(after, is)] as const);
  const nodes = [...new Set([...present.members, ...after].map(({ id }) => id))].sort();
  const members = nodes.map((node): PlannedMove => {
    const move = { node, before: 0, after: 0, gains: 0 };
    for (const [former, later] of placements) {
      const owned = new Set(former.ownedPartitions(node));
      const next = later.ownedPartitions(node);
      move.before += owned.size;
      move.after += next.length;
      move.gains += next.filter((partition) => !owned.has(partition)).length;
    }
    return move;
  });
  const total = (field: 'gains' | 'after'): number => members.reduce((sum, move) => sum + move[field], 0);
  return { copies: total('gains'), of: total('after'), members };
}
