/** Decides whether a cluster has too few partitions for its members. Placement moves whole partitions, so a few can't be spread evenly. */

import type { LayoutMember } from './layout.ts';

const partitionsPerMemberMin = 40;

export interface PartitionShortage {
  readonly text: string;
  /** The smallest valid number of partitions that would be enough. */
  readonly advisedPartitions: number;
}

/** Each region places all partitions, so only the largest region counts. */
export function partitionShortage(
  members: readonly Pick<LayoutMember, 'machine' | 'region'>[],
  partitions: number,
): PartitionShortage | undefined {
  const regions = [...Map.groupBy(members, ({ region }) => region).values()];
  const count = Math.max(...regions.map(({ length }) => length));
  if (count < 2 || partitions >= partitionsPerMemberMin * count) return undefined;
  const noun = members.some(({ machine }) => machine !== undefined) ? 'shards' : 'nodes';
  const where = regions.length > 1 ? ' in one region' : '';
  return {
    text: `${count} ${noun}${where} share ${partitions} partitions, but each needs at least ${partitionsPerMemberMin} for an even load`,
    advisedPartitions: 2 ** Math.ceil(Math.log2(partitionsPerMemberMin * count)),
  };
}
