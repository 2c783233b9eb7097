/** Combines the shards of each machine into one member, because a membership change applies to whole machines. */

import type { ClusterMember, MemberProgress } from '../../gen/kindred/v1/cluster_pb.ts';
import { machineAddress } from '../../text/machines.ts';

export interface Machine extends ClusterMember {
  /** The IDs of the machine's shards, or of the node itself if it has none. */
  readonly nodes: readonly string[];
}

export function machinesOf(members: readonly ClusterMember[]): Machine[] {
  const groups = new Map<string, [ClusterMember, ...ClusterMember[]]>();
  for (const member of members) {
    // A waiting node may use the ID of a member, so don't merge members of different states.
    const name = `${member.machine ?? member.id} ${member.state}`;
    const group = groups.get(name);
    if (group === undefined) groups.set(name, [member]);
    else group.push(member);
  }
  return [...groups.values()].map((shards) => {
    const [first] = shards;
    const nodes = shards.map(({ id }) => id);
    if (first.machine === undefined) return { ...first, nodes };
    const reports = shards.flatMap(({ progress }) => progress ?? []);
    return {
      ...first,
      nodes,
      id: first.machine,
      address: machineAddress(first, first.machine),
      ownedFraction: shards.reduce((sum, { ownedFraction }) => sum + ownedFraction, 0),
      decides: shards.some(({ decides }) => decides),
      progress: reports.length === 0 ? undefined : reports.reduce(combined),
    };
  });
}

function combined(one: MemberProgress, other: MemberProgress): MemberProgress {
  return {
    ...one,
    done: one.done && other.done,
    partitions: one.partitions + other.partitions,
    partitionsDone: one.partitionsDone + other.partitionsDone,
    records: one.records + other.records,
    bytes: one.bytes + other.bytes,
  };
}
