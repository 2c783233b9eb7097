/** Combines the shards of each machine, so that pages can show a machine as they show a node. */

import { create } from '@bufbuild/protobuf';
import { durationMs } from '@bufbuild/protobuf/wkt';
import { MemberCountersSchema, type MemberHealth } from '../gen/kindred/v1/diagnostic_pb.ts';
import { type Node, NodeState } from '../gen/kindred/v1/topology_pb.ts';

/** A machine is degraded if only some of its shards are up, and joining if it was just added and doesn't respond yet. */
export type MachineState = NodeState | 'degraded' | 'joining';

export interface MachineNode extends Omit<Node, 'state'> {
  readonly state: MachineState;
  /** The machine's shards, or just the node itself if it has none. */
  readonly members: readonly Node[];
}

const highest = (values: readonly bigint[]): bigint => BigInt(Math.max(...values.map(Number)));
const lowest = (values: readonly bigint[]): bigint => BigInt(Math.min(...values.map(Number)));
const total = (values: readonly bigint[]): bigint => values.reduce((a, b) => a + b, 0n);

/** The gauges that don't add up across shards. */
const worstGauges: Readonly<Record<string, typeof total>> = {
  event_loop_delay_ms: highest,
  certificate_days_left: lowest,
};

/** `machineOf` maps the ID of each shard to its machine. */
export function machineNodes(nodes: readonly Node[], machineOf: ReadonlyMap<string, string>): MachineNode[] {
  return [...new Set(nodes.map(({ id }) => machineOf.get(id) ?? id))].map((id) => {
    const members = nodes.filter((node) => (machineOf.get(node.id) ?? node.id) === id);
    const [first] = members as [Node];
    if (first.id === id) return { ...first, members };
    return {
      ...(members.find(({ state }) => state === NodeState.UP) ?? first),
      id,
      members,
      address: machineAddress(first, id),
      peerAddress: first.peerAddress,
      state: machineState(members.map(({ state }) => state)),
      ownedFraction: members.reduce((sum, { ownedFraction }) => sum + ownedFraction, 0),
    };
  });
}

export function hasShards({ id, members }: MachineNode): boolean {
  return members[0]?.id !== id;
}

export function machineState(states: readonly NodeState[]): MachineState {
  if (new Set(states).size === 1) return states[0] as NodeState;
  return states.includes(NodeState.UP) ? 'degraded' : NodeState.SUSPECT;
}

/** The client ports of the shards follow that of their machine. */
export function machineAddress(shard: Pick<Node, 'id' | 'address'>, machine: string): string {
  const offset = 1 + Number(shard.id.slice(machine.length + 1));
  return shard.address.replace(/\d+$/, (port) => String(Number(port) - offset));
}

/** Replaces the shards in `ids` with their machine if all of its shards are there. */
export function shortNames(ids: readonly string[], machines: readonly MachineNode[]): string[] {
  const whole = machines.filter(({ members }) => members.every(({ id }) => ids.includes(id)));
  return [...new Set(ids.map((id) => machineIdOf(id, whole)))];
}

export function machineIdOf(id: string, machines: readonly MachineNode[]): string {
  return machines.find(({ members }) => members.some((member) => member.id === id))?.id ?? id;
}

export function reportsOf({ members }: MachineNode, reports: readonly MemberHealth[]): MemberHealth[] {
  return members.flatMap(({ id }) => reports.find(({ nodeId }) => nodeId === id) ?? []);
}

/**
 * Combines the sizes, gauges, counters and alarms of the shards that responded. The other fields are those of the shard that started
 * last. The result has an error only if no shard responded.
 */
export function machineHealth(
  machine: MachineNode,
  reports: readonly MemberHealth[],
): MemberHealth | undefined {
  const all = reportsOf(machine, reports);
  const uptimeMs = ({ uptime }: MemberHealth): number => (uptime === undefined ? 0 : durationMs(uptime));
  const shards = all.filter(({ error }) => error === undefined).sort((a, b) => uptimeMs(a) - uptimeMs(b));
  if (shards[0] === undefined || !hasShards(machine)) return all[0];
  const combined = (records: readonly object[]): Record<string, bigint> => {
    const values = new Map<string, bigint[]>();
    for (const [name, value] of records.flatMap(Object.entries))
      if (typeof value === 'bigint') values.set(name, [...(values.get(name) ?? []), value]);
    return Object.fromEntries([...values].map(([name, each]) => [name, (worstGauges[name] ?? total)(each)]));
  };
  const alarms = shards.flatMap(({ alarms }) => alarms);
  return {
    ...shards[0],
    nodeId: machine.id,
    dataBytes: total(shards.map(({ dataBytes }) => dataBytes)),
    gauges: combined(shards.map(({ gauges }) => gauges)),
    counters: create(MemberCountersSchema, combined(shards.flatMap(({ counters }) => counters ?? []))),
    alarms: [...new Map(alarms.map((alarm) => [alarm.problem, alarm])).values()],
  };
}
