/**
 * Validates generated, saved and shrunk plans. A violation in an invalid plan would be meaningless: for example, no protocol with
 * three replicas survives the loss of two disks.
 */

import { type FaultPlan, machineOf, type SeedPlan, shardsOf } from './seed-plan.ts';

/** Returns one message for each problem with the plan. */
export function checkPlan(plan: SeedPlan): readonly string[] {
  return [
    ...membersProblems(plan),
    ...clientsProblems(plan),
    ...plan.faults.flatMap((fault) => faultProblems(fault, plan.nodes)),
    ...duplicates(
      plan.faults.map(({ id }) => String(id)),
      'fault',
    ),
    ...memoryProblems(plan),
    ...regionsProblems(plan),
    ...reconfigurationProblems(plan),
  ];
}

function membersProblems({
  profile,
  nodes,
  machines,
  clocks,
  partitions,
  network,
  disk,
}: SeedPlan): readonly string[] {
  const problems = [...duplicates(nodes, 'node')];
  const names = [...new Set(nodes.map(machineOf))];
  if (names.length < 3)
    problems.push('a plan needs at least three nodes, because each key has three replicas');
  for (const name of names) {
    if (!/^n[1-9]$/.test(name)) problems.push(`node ${name}: must be named n1 to n9`);
    const shards = shardsOf(machines, name).join(', ');
    if (nodes.filter((node) => machineOf(node) === name).join(', ') !== shards)
      problems.push(`machine ${name}: its nodes must be ${shards}`);
  }
  if (partitions < 8 || (partitions & (partitions - 1)) !== 0)
    problems.push(`partitions: must be a power of two and at least 8; found ${partitions}`);
  problems.push(
    ...duplicates(
      clocks.map(({ node }) => node),
      'clock of node',
    ),
  );
  // The profile `foundings` starts its own machines, whose clocks are right.
  for (const node of profile === 'foundings' ? [] : nodes)
    if (!clocks.some((clock) => clock.node === node)) problems.push(`node ${node}: has no clock`);
  for (const { node } of clocks)
    if (!nodes.includes(node)) problems.push(`clock of ${node}: is not in the plan`);
  if (network.latencyMin > network.latencyMax)
    problems.push('network: latencyMin is greater than latencyMax');
  if (disk.writeMin > disk.writeMax) problems.push('disk: writeMin is greater than writeMax');
  if (disk.syncMin > disk.syncMax) problems.push('disk: syncMin is greater than syncMax');
  return problems;
}

function clientsProblems({ clients }: SeedPlan): readonly string[] {
  const problems = [
    ...duplicates(
      clients.map(({ name }) => name),
      'client',
    ),
  ];
  const users = new Map<string, string[]>();
  for (const { name, keys } of clients) {
    if (keys.length === 0) problems.push(`client ${name}: has no keys`);
    for (const { bucket, key } of keys) {
      const path = `${bucket}/${key}`;
      users.set(path, [...(users.get(path) ?? []), name]);
    }
  }
  for (const { name, profile, keys } of clients) {
    if (profile !== 'register') continue;
    for (const { bucket, key } of keys) {
      const others = users.get(`${bucket}/${key}`)?.filter((user) => user !== name) ?? [];
      if (others.length > 0)
        problems.push(`client ${name}: must be the only client of ${bucket}/${key}: ${others.join(', ')}`);
    }
  }
  return problems;
}

function faultProblems(fault: FaultPlan, nodes: readonly string[]): readonly string[] {
  const problems: string[] = [];
  for (const node of nodesOf(fault))
    if (!nodes.includes(node)) problems.push(`fault ${fault.id}: ${node} is not in the plan`);
  if ('from' in fault) {
    const both = [fault.from, fault.to].map((side) => (typeof side === 'string' ? [side] : side));
    const [from = [], to = []] = both;
    if (from.length === 0 || to.length === 0) problems.push(`fault ${fault.id}: one side is empty`);
    if (from.some((node) => to.includes(node)))
      problems.push(`fault ${fault.id}: a node is cut off from itself`);
  }
  return problems;
}

function memoryProblems({ faults, regions }: SeedPlan): readonly string[] {
  const victims = new Set<string>();
  const powerless = new Set<string>();
  for (const fault of faults) {
    if (isForgetful(fault)) victims.add(machineOf(fault.node));
    if (fault.kind === 'crash' && fault.power) powerless.add(machineOf(fault.node));
  }
  const [victim] = victims;
  if (victim === undefined) return [];
  // With regions, a whole region may be lost.
  if (new Set([...victims].map((node) => regions?.ofNodes[node] ?? node)).size > 1)
    return [`only one node may lose synced data, but these do: ${[...victims].sort().join(', ')}`];
  const others = [...powerless].filter((node) => !victims.has(node)).sort();
  if (others.length === 0) return [];
  return [`${victim} loses synced data, so no other node may lose power; found ${others.join(', ')}`];
}

function regionsProblems({ nodes, regions }: SeedPlan): readonly string[] {
  if (regions === undefined) return [];
  return nodes
    .filter((node) => regions.ofNodes[node] === undefined)
    .map((node) => `node ${node}: has no region`);
}

/** Returns true if the fault destroys synced data. */
export function isForgetful(
  fault: FaultPlan,
): fault is Extract<FaultPlan, { kind: 'wipe' | 'restore' | 'bit-flip' | 'loss' }> {
  return ['wipe', 'restore', 'bit-flip', 'loss'].includes(fault.kind);
}

function reconfigurationProblems({ nodes, reconfiguration }: SeedPlan): readonly string[] {
  if (reconfiguration === undefined) return [];
  const { joining, operators } = reconfiguration;
  const problems: string[] = [];
  const founders = new Set(nodes.filter((node) => !joining.includes(node)).map(machineOf));
  if (founders.size < 3) problems.push('the cluster must start with at least three members');
  const named = operators.flatMap(({ acts }) =>
    acts.flatMap((act) => [...('node' in act ? [act.node] : []), ...('by' in act ? [act.by] : [])]),
  );
  const known = [...nodes, ...nodes.map(machineOf)];
  for (const node of [...joining, ...named])
    if (!known.includes(node)) problems.push(`reconfiguration: ${node} is not in the plan`);
  return problems;
}

/** Returns the nodes that a fault affects. */
export function nodesOf(fault: FaultPlan): readonly string[] {
  if ('node' in fault) return [fault.node];
  if ('nodes' in fault) return fault.nodes;
  return [fault.from, fault.to].flat();
}

function duplicates(names: readonly string[], what: string): readonly string[] {
  const twice = names.filter((name, index) => names.indexOf(name) !== index);
  return [...new Set(twice)].map((name) => `${what} ${name}: is listed twice`);
}
