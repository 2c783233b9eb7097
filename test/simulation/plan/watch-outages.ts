/**
 * Scenarios in which one node is in trouble for longer than a watch may take, while the others remain a healthy majority. Random
 * faults are too short and too widespread for that.
 */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { numbered, type Timed } from './draw-faults.ts';
import type { ClientPlan, OperatorAct, SeedPlan } from './seed-plan.ts';

const stories = ['cut-off', 'catching-up', 'unresponsive', 'partly-cut-off', 'new-buckets'] as const;

type Story = (typeof stories)[number];

/** Earlier seeds keep the plans that detect planted bugs. */
const firstSeed = 20;
const spanMs = 32_000;
/** In `catching-up`, the node misses the writes to another bucket until this time. */
const returnMs = 5_000;

/** Returns the seed's scenario. Every fourth seed has one, in rotation. */
export function outageStoryOf(seed: number): Story | undefined {
  if (seed < firstSeed || seed % 4 !== 1) return undefined;
  return stories[Math.floor(seed / 4) % stories.length];
}

/** Replaces the plan's faults and clients with those of the scenario. */
export function withOutageStory(random: SeededRandom, plan: SeedPlan, story: Story): SeedPlan {
  // With five nodes, a watch also follows the logs of other nodes.
  const nodes = plan.nodes.slice(0, story === 'partly-cut-off' ? 5 : random.pick([3, 3, 5]));
  const { trial: _, ...rest } = plan;
  const atMs = story === 'catching-up' ? returnMs : random.between(2_000, 5_000);
  /** How often the scenario has come up before. */
  const turn = Math.floor(plan.seed / (4 * stories.length));
  const writers = [1, 2].map((number) => writer(random, `o${number}`, 'default', 40, spanMs));
  const backlog = [1, 2, 3, 4].map((number) => writer(random, `b${number}`, 'lww', 100, returnMs / 2));
  return {
    ...rest,
    profile: 'watches',
    nodes,
    partitions: story === 'catching-up' ? 8 : 16,
    clocks: plan.clocks.filter(({ node }) => nodes.includes(node)),
    clients: story === 'catching-up' ? [...writers, ...backlog] : writers,
    faults: numbered(drawFaults(random, nodes, story, atMs, turn)),
    // The backlog moves one key per round trip, as if it were a thousand times larger.
    rarePaths: story === 'catching-up' ? { 'hint-batch-of-one': 100, 'comparison-page-of-one': 100 } : {},
    repair: { comparisonMs: random.pick([1_000, 2_000]) },
    // Each node gets one watch before the trouble starts, and one after.
    steadyWatchersMs: [...nodes.map(() => 0), ...nodes.map(() => atMs + random.between(0, 8_000))],
    ...(story === 'new-buckets' && {
      reconfiguration: { joining: [], operators: [{ name: 'op1', acts: newBuckets(atMs) }] },
    }),
  };
}

/** Few keys are written twice, so a later change rarely hides a late one. */
function writer(
  random: SeededRandom,
  name: string,
  bucket: string,
  operations: number,
  forMs: number,
): ClientPlan {
  const keys = Array.from({ length: operations }, (_, index) => ({ bucket, key: `${name}-${index + 1}` }));
  const pauseMs = Math.floor((forMs * 0.8) / operations);
  return { name, seed: random.next(), operations, profile: 'blind', pauseMs, keys, writeTimeoutMs: 500 };
}

function newBuckets(atMs: number): readonly OperatorAct[] {
  return Array.from({ length: 20 }, (_, index) => ({
    atMs,
    kind: 'create-bucket',
    name: `new-${index + 1}`,
  }));
}

function drawFaults(
  random: SeededRandom,
  nodes: readonly string[],
  story: Story,
  atMs: number,
  turn: number,
): readonly Timed[] {
  const node = random.pick(nodes);
  const others = nodes.filter((other) => other !== node);
  const forMs = spanMs - atMs;
  const cut = (from: readonly string[], to: readonly string[], direction: 'both' | 'one-way'): Timed => ({
    atMs,
    kind: 'partition',
    from,
    to,
    direction,
    forMs,
  });
  // The faults last until the last one has begun.
  const last: Timed = { atMs: spanMs, kind: 'clock-jump', node, byMs: 1 };
  switch (story) {
    case 'cut-off': {
      const both = cut([node], others, 'both');
      return [
        random.pick([both, both, cut([node], others, 'one-way'), cut(others, [node], 'one-way')]),
        last,
      ];
    }
    case 'partly-cut-off':
      return [cut([node], others.toSpliced(random.below(others.length), 1), 'both'), last];
    case 'unresponsive': {
      const faults: readonly Timed[] = [
        { atMs, kind: 'crash', node, downMs: forMs, power: false },
        { atMs, kind: 'crash', node, downMs: forMs, power: true },
        { atMs, kind: 'suspend', node, forMs },
        { atMs, kind: 'hung-disk', node, forMs },
        { atMs, kind: 'slow-disk', node, factor: 200, forMs },
        { atMs, kind: 'disk-low', node, isFull: true, forMs },
        { atMs, kind: 'disk-full', node, forMs },
        { atMs, kind: 'slow-process', node, lagMs: 400, forMs },
        { atMs, kind: 'read-error', node, percent: 100, forMs },
      ];
      return [faults[turn % faults.length] as Timed, last];
    }
    case 'catching-up':
      return [
        { atMs: 0, kind: 'crash', node, downMs: atMs, power: false },
        ...others.map((to): Timed => ({ atMs, kind: 'slow-link', from: node, to, extraMs: 450, forMs })),
        last,
      ];
    case 'new-buckets':
      return [];
  }
}
