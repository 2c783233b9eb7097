/** The plans of the profiles `users` and `user-clocks`. Consecutive seeds run the scenarios in rotation, and one replica lags in all of them. */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { calmDisk, calmNetwork } from '../world/test-world.ts';
import { type FaultKind, type OperatorAct, type SeedPlan, type UsersPlan, userStories } from './seed-plan.ts';

type Fault = FaultKind & { readonly atMs: number };

interface Story extends Omit<UsersPlan, 'story'> {
  readonly faults?: readonly Fault[];
  readonly act?: OperatorAct;
}

const usersStream = 0x1_0000_0000 * 0x7573;
const clocksStream = 0x1_0000_0000 * 0x7563;
/** A fault of this length lasts until all faults end. */
const wholeRunMs = 1_000_000;
const newNode = 'n5';
const hourMs = 3_600_000;

const clockStories = userStories.filter((story) => story !== 'wrong-clock');

/** The profile `user-clocks` adds one wrong clock to a scenario. It is wrong from the start, or jumps and may be corrected again. */
export function userClocksPlanOf(seed: number): SeedPlan {
  const plan = usersPlanOf(seed, clockStories);
  const { story, spanMs } = plan.users as UsersPlan;
  const random = new SeededRandom(seed + clocksStream);
  const node = random.pick(plan.nodes);
  const byMs = random.pick([-1, 1]) * random.between(1, random.pick([2_000, 20_000, hourMs, hourMs, hourMs]));
  // Two clocks that disagree can't confirm the time for reclaiming.
  const base: SeedPlan = { ...plan, profile: 'user-clocks', users: { story, spanMs } };
  if (random.percent(30)) {
    const wrong = { node, wallOffsetMicros: byMs * 1_000, driftPpm: 0 };
    return { ...base, clocks: plan.clocks.map((clock) => (clock.node === node ? wrong : clock)) };
  }
  const [atMs, forMs] = [random.between(0, 5_000), random.pick([random.between(100, 4_000), wholeRunMs])];
  const id = plan.faults.length;
  return { ...base, faults: [...plan.faults, { id, kind: 'clock-step', atMs, nodes: [node], byMs, forMs }] };
}

export function usersPlanOf(seed: number, stories: readonly UsersPlan['story'][] = userStories): SeedPlan {
  const random = new SeededRandom(seed + usersStream);
  const story = stories[seed % stories.length] as UsersPlan['story'];
  const hasFour = (story === 'lag' || story === 'resize') && random.percent(50);
  const members = ['n1', 'n2', 'n3', ...(hasFour ? ['n4'] : [])];
  const { faults = [], act, ...users } = drawStory(random, story, members);
  const joining = act === undefined || act.kind === 'remove' ? [] : [newNode];
  const nodes = [...members, ...joining];
  return {
    seed,
    profile: 'users',
    nodes,
    partitions: 8,
    network: calmNetwork,
    disk: calmDisk,
    clocks: nodes.map((node) => ({ node, wallOffsetMicros: 0, driftPpm: 0 })),
    clients: [],
    faults: [...drawLag(random, members, users.spanMs), ...faults].map((fault, id) => ({ id, ...fault })),
    rarePaths: {},
    repair: { comparisonMs: 10_000 },
    users: { story, ...users },
    ...(act && { reconfiguration: { joining, operators: [{ name: 'operator', acts: [act] }] } }),
  };
}

function drawLag(random: SeededRandom, members: readonly string[], forMs: number): readonly Fault[] {
  const to = random.pick(members);
  return members
    .filter((from) => from !== to)
    .map((from) => ({ kind: 'slow-link', atMs: 0, from, to, extraMs: random.pick([2, 10, 40]), forMs }));
}

function drawStory(random: SeededRandom, story: UsersPlan['story'], members: readonly string[]): Story {
  const node = random.pick(members);
  const others = members.filter((other) => other !== node);
  const atMs = random.between(3_000, 5_000);
  const restarts = (firstMs: number): Fault[] =>
    [node, ...others].map((each, at) => ({
      kind: 'restart',
      atMs: firstMs + 2_000 * at,
      node: each,
      downMs: 500,
    }));
  switch (story) {
    case 'lag':
      return { spanMs: 8_000 };
    case 'restarts':
      return { spanMs: atMs + 5_000, faults: restarts(atMs) };
    case 'upgrade':
      return { spanMs: 14_000, faults: restarts(1_500) };
    case 'resize':
      return {
        spanMs: 8_000,
        act: members.length > 3 ? { kind: 'remove', atMs, node } : { kind: 'add', atMs, node: newNode },
      };
    case 'replace': {
      const lost = random.percent(50);
      const act = { kind: 'replace', atMs, node, by: newNode, lost } as const;
      return { spanMs: 8_000, act, faults: lost ? [{ kind: 'loss', atMs, node }] : [] };
    }
    case 'absence': {
      const fault: Fault = random.percent(50)
        ? { kind: 'restart', atMs, node, downMs: wholeRunMs }
        : { kind: 'partition', atMs, from: [node], to: others, direction: 'both', forMs: wholeRunMs };
      return { spanMs: atMs + 2_000, faults: [fault], reclaiming: others };
    }
    case 'wrong-clock': {
      const byMs = random.pick([-3_600_000, 3_600_000, 172_800_000]);
      const fault: Fault = { kind: 'clock-step', atMs, nodes: [node], byMs, forMs: wholeRunMs };
      return { spanMs: 8_000, faults: [fault], reclaiming: byMs > 0 ? members : others };
    }
  }
}
