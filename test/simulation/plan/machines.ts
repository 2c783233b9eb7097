/**
 * The profile `machines`. Its faults and membership changes are drawn for machines, and each fault is then copied to the machine's
 * shards. The runs are short and have few clients, because every shard is a whole node.
 */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { drawTimed, numbered, type Timed } from './draw-faults.ts';
import { duringChanges, usualFaults } from './draw-reconfiguration.ts';
import { withLinearizers } from './feature-clients.ts';
import { type FaultPlan, type MachinesPlan, type OperatorAct, type SeedPlan, shardsOf } from './seed-plan.ts';

const machinesStream = 0x1_0000_0000 * 0x6d61;
const spanMs = 7_000;

/** Consecutive seeds run these scenarios in rotation. */
const stories = ['faults', 'add', 'remove', 'lose', 'reshard', 'convert', 'churn'] as const;

interface Story {
  /** The shard counts of the founding machines, starting with `n1`. */
  readonly founding: readonly number[];
  /** The shard counts of the machines that may join, which are numbered after the founders. */
  readonly joining: readonly number[];
  /** The actions of each operator. */
  readonly operators: readonly (readonly OperatorAct[])[];
  /** A fault that destroys a machine's data. No other machine then loses power. */
  readonly loss?: Timed & { readonly node: string };
}

/** Takes the background noise and some of the clients from `base`. */
export function machinesPlanOf(base: SeedPlan): SeedPlan {
  const { seed, network, disk, rarePaths, repair } = base;
  const random = new SeededRandom(seed + machinesStream);
  const story = drawStory(random, stories[seed % stories.length] as (typeof stories)[number]);
  // With fewer zones than replicas, only the rule for machines keeps two replicas apart.
  const zones = random.pick([1, 2, 3, 9]);
  const machines: MachinesPlan = Object.fromEntries(
    [...story.founding, ...story.joining].map((shards, index) => [
      `n${index + 1}`,
      { shards, zone: `z${index % zones}` },
    ]),
  );
  const names = Object.keys(machines);
  const shardsIn = (some: readonly string[]): string[] => some.flatMap((name) => shardsOf(machines, name));
  const plan: SeedPlan = {
    seed,
    nodes: shardsIn(names),
    machines,
    partitions: random.pick([16, 32]),
    network,
    disk,
    rarePaths,
    repair: { ...(repair?.graceMs !== undefined && { graceMs: repair.graceMs }), comparisonMs: 2_000 },
    clocks: names.flatMap((name) => {
      const clock = random.pick(base.clocks);
      return shardsIn([name]).map((node) => ({ ...clock, node }));
    }),
    clients: base.clients.slice(0, 4).map((client) => {
      const operations = random.between(30, 50);
      return { ...client, operations, pauseMs: Math.floor((spanMs * 0.8) / operations) };
    }),
    faults: numbered(drawMachineFaults(random, names, story)),
    ...(story.operators.length > 0 && {
      reconfiguration: {
        joining: shardsIn(names.slice(story.founding.length)),
        operators: story.operators.map((acts, index) => ({ name: `operator ${index + 1}`, acts })),
      },
    }),
  };
  const aimed = story.operators.length > 0 ? duringChanges(plan) : plan;
  const faults = numbered(aimed.faults.flatMap((fault) => onShards(random, fault, shardsIn)));
  const { clients } = random.percent(40) ? withLinearizers(random, aimed) : aimed;
  return { ...aimed, profile: 'machines', faults, clients };
}

function drawStory(random: SeededRandom, story: (typeof stories)[number]): Story {
  const shards = (): number => random.pick([2, 2, 2, 3]);
  const founders = (count: number): number[] =>
    Array.from({ length: count }, (_, index) => (index === 0 ? shards() : random.pick([1, 2, 2, 2])));
  const atMs = random.between(200, 3_000);
  const founder = `n${random.between(1, 3)}`;
  const replace = (node: string, by: string, lost = false): OperatorAct => ({
    kind: 'replace',
    node,
    by,
    lost,
    atMs,
  });
  switch (story) {
    case 'faults':
      return { founding: founders(random.between(3, 4)), joining: [], operators: [] };
    case 'add':
      return { founding: founders(3), joining: [shards()], operators: [[{ kind: 'add', node: 'n4', atMs }]] };
    case 'remove':
      return { founding: founders(4), joining: [], operators: [[{ kind: 'remove', node: founder, atMs }]] };
    case 'lose': {
      const loss = { kind: 'loss', node: founder, atMs: Math.max(100, atMs - 1_000) } as const;
      // Two of three machines must hold a majority of the members, which the first change requires.
      return { founding: [2, 2, 2], joining: [shards()], operators: [[replace(founder, 'n4', true)]], loss };
    }
    case 'reshard': {
      // A machine changes its shard count by being replaced.
      const [before, after] = random.pick([
        [2, 3],
        [3, 2],
        [2, 1],
        [2, 4],
      ] as const);
      const loss = { kind: 'wipe', node: random.pick([founder, 'n4']), atMs: 3_000, downMs: 500 } as const;
      const operators = [[replace('n1', 'n4')]];
      return { founding: [before, 2, 2], joining: [after], operators, ...(random.percent(30) && { loss }) };
    }
    case 'convert': {
      const joining = Array.from({ length: random.between(1, 3) }, () => 2);
      const acts = joining.map((_, index) => replace(`n${index + 1}`, `n${index + 4}`));
      return { founding: [1, 1, 1], joining, operators: [acts] };
    }
    case 'churn':
      return { founding: founders(3), joining: [2], operators: [drawChanges(random), drawAborts(random)] };
  }
}

/** Adds `n4` and then changes any of the four machines. The cluster rejects some of the changes. */
function drawChanges(random: SeededRandom): readonly OperatorAct[] {
  return Array.from({ length: 4 }, (_, index): OperatorAct => {
    const when = { atMs: 300 + index * 1_000, timeoutMs: random.between(1_000, 4_000) };
    if (index === 0) return { ...when, kind: 'add', node: 'n4' };
    const node = `n${random.between(1, 4)}`;
    const kind = random.pick(['add', 'remove', 'weight'] as const);
    return kind === 'weight'
      ? { ...when, kind, node, weight: random.pick([0.5, 2]) }
      : { ...when, kind, node };
  });
}

function drawAborts(random: SeededRandom): readonly OperatorAct[] {
  return Array.from({ length: random.between(1, 4) }, () => random.between(500, spanMs))
    .sort((a, b) => a - b)
    .map((atMs) => ({ kind: 'abort', atMs, timeoutMs: 1_000 }));
}

function drawMachineFaults(random: SeededRandom, nodes: readonly string[], story: Story): readonly Timed[] {
  const field = { nodes, spanMs, buffers: false };
  if (story.operators.length === 0) return drawTimed(random, field);
  const { loss } = story;
  const kinds = ['crash', 'suspend', ...usualFaults] as const;
  const only = { kinds, count: random.pick([1, 3, 6]), powerOf: loss && [loss.node] };
  return [...drawTimed(random, { ...field, only }), ...(loss === undefined ? [] : [loss])];
}

/** Power, clocks and the network always fail for a whole machine. A quarter of the other faults affect only one shard. */
function onShards(
  random: SeededRandom,
  { id: _, ...fault }: FaultPlan,
  shardsIn: (machines: readonly string[]) => readonly string[],
): readonly Timed[] {
  if (fault.kind === 'partition' || fault.kind === 'throttle')
    return [{ ...fault, from: shardsIn(fault.from), to: shardsIn(fault.to) }];
  if ('from' in fault)
    return shardsIn([fault.from]).flatMap((from) =>
      shardsIn([fault.to]).map((to) => ({ ...fault, from, to })),
    );
  if ('nodes' in fault) return [{ ...fault, nodes: shardsIn(fault.nodes) }];
  const shards = shardsIn([fault.node]);
  const isShared =
    fault.kind === 'crash' ? fault.power : ['loss', 'clock-jump', 'clock-stop'].includes(fault.kind);
  if (!isShared && random.percent(25)) return [{ ...fault, node: random.pick(shards) }];
  // If each shard waited for a write of its own, they wouldn't crash together.
  return shards.map((node) => ({ ...fault, node, ...(fault.kind === 'crash' && { midWrite: false }) }));
}
