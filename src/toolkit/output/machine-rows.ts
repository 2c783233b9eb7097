/** Combines the shards of each machine into one row, for the tables of `kindred status` and `kindred cluster status`. */

import { byMachine, machineOf, shardIndexOf } from '../../core/layout/machines.ts';
import type { ClusterMember, MemberProgress } from '../../gen/kindred/v1/cluster.ts';
import type { NodeReport } from './cluster-status.ts';

export interface MachineReport extends NodeReport {
  readonly shards: number;
  readonly shardsUp: number;
}

/** The gauges that add up across shards. The table shows the highest value of any other gauge. */
const summedGauges: ReadonlySet<string> = new Set(['hints_pending', 'hint_bytes', 'partitions_led']);

export function machineReports(nodes: readonly NodeReport[]): MachineReport[] {
  return byMachine(nodes).map((shards) => {
    const [first] = shards;
    const up = shards.filter(({ state }) => state === 'up');
    const counts = { shards: shards.length, shardsUp: up.length };
    if (first.machine === undefined) return { ...first, ...counts };
    const gauges: Record<string, number> = {};
    for (const [name, value] of shards.flatMap((shard) => Object.entries(shard.gauges)))
      gauges[name] = summedGauges.has(name)
        ? (gauges[name] ?? 0) + value
        : Math.max(gauges[name] ?? value, value);
    return {
      ...(up[0] ?? first),
      ...counts,
      id: first.machine,
      address: machineAddress(first),
      state: machineState(shards.map(({ state }) => state)),
      ownedFraction: sum(shards, ({ ownedFraction }) => ownedFraction),
      // The machine has been up for as long as its oldest shard.
      upSince:
        shards.flatMap(({ upSince }) => upSince ?? []).sort((a, b) => Date.parse(a) - Date.parse(b))[0] ??
        null,
      gauges,
    };
  });
}

export function machineMembers(members: readonly ClusterMember[]): ClusterMember[] {
  // A waiting node may use the ID of a member, so don't merge rows of different states.
  const states = [...Map.groupBy(members, ({ state }) => state).values()];
  const rows = states.flatMap(byMachine).flatMap((shards) => {
    const [first] = shards;
    if (first.machine === undefined) return shards;
    const reports = shards.flatMap(({ progress }) => progress ?? []);
    const total = (field: Exclude<keyof MemberProgress, 'done'>): number =>
      sum(reports, (report) => report[field]);
    return {
      ...first,
      id: first.machine,
      address: machineAddress(first),
      ownedFraction: sum(shards, ({ ownedFraction }) => ownedFraction),
      progress: {
        done: reports.every(({ done }) => done),
        partitions: total('partitions'),
        partitionsDone: total('partitionsDone'),
        records: total('records'),
        bytes: total('bytes'),
      },
    };
  });
  return rows.sort((a, b) => (a.id < b.id ? -1 : 1));
}

/** Converts the states of the members to the states of their machines. */
export function machineLiveness(
  members: readonly ClusterMember[],
  liveness: ReadonlyMap<string, string>,
): ReadonlyMap<string, string> {
  return new Map(
    byMachine(members).map((shards) => [
      machineOf(shards[0]),
      machineState(shards.map(({ id }) => liveness.get(id) ?? 'up')),
    ]),
  );
}

function machineState(states: readonly string[]): string {
  if (new Set(states).size === 1) return states[0] as string;
  return states.includes('up') ? 'degraded' : 'suspect';
}

/** The client ports of the shards follow that of their machine (core/cluster-map/shards.ts). */
function machineAddress(shard: NodeReport | ClusterMember): string {
  return shard.address.replace(/\d+$/, (port) => String(Number(port) - 1 - shardIndexOf(shard)));
}

export function sum<Item>(items: readonly Item[], amountOf: (item: Item) => number): number {
  return items.reduce((total, item) => total + amountOf(item), 0);
}
