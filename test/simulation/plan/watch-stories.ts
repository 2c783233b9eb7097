/**
 * Scenarios that are known to make watches miss changes, repeated within one seed. Random faults produce each only once in hundreds
 * of seeds.
 */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { numbered, type Timed } from './draw-faults.ts';
import type { ClientPlan, SeedPlan } from './seed-plan.ts';

type Story = 'restarts' | 'far-behind' | 'long-comparisons' | 'begun-apart';

const stories: readonly Story[] = ['restarts', 'far-behind', 'long-comparisons', 'begun-apart'];
/** Earlier seeds keep the plans that detect planted bugs. */
const firstSeed = 20;
const spanMs = 12_000;

interface Setting {
  readonly writers: number;
  readonly keysOfEach: number;
  readonly comparisonMs: number;
  readonly rarePaths: SeedPlan['rarePaths'];
}

const settings: Readonly<Record<Story, Setting>> = {
  restarts: { writers: 3, keysOfEach: 60, comparisonMs: 200, rarePaths: { 'watch-piece-of-one': 90 } },
  'far-behind': { writers: 5, keysOfEach: 60, comparisonMs: 200, rarePaths: { 'watch-piece-of-one': 100 } },
  'long-comparisons': {
    writers: 5,
    keysOfEach: 60,
    comparisonMs: 1_000,
    // Replicas miss writes until the next anti-entropy exchange.
    rarePaths: { 'comparison-ends-late': 70, 'replica-overloaded': 25, 'hint-batch-of-one': 100 },
  },
  // A new watcher must finish reading all keys before the partition heals.
  'begun-apart': { writers: 3, keysOfEach: 20, comparisonMs: 200, rarePaths: {} },
};
/** The times at which a node is isolated while clients start watching through it. */
const apartMs = [1_000, 6_500];

/** Returns the seed's scenario. Every second seed has one, in rotation. */
export function watchStoryOf(seed: number): Story | undefined {
  return seed < firstSeed || seed % 2 === 1 ? undefined : stories[(seed / 2) % stories.length];
}

/** Replaces the plan's faults and clients with those of the scenario. */
export function withWatchStory(random: SeededRandom, plan: SeedPlan, story: Story): SeedPlan {
  // With three nodes, each replicates every key and follows its own log. With five, nodes also follow remote logs, which is slower.
  const nodes = plan.nodes.slice(0, story === 'far-behind' ? 5 : 3);
  const { trial: _, ...rest } = plan;
  const { comparisonMs: exchangeMs, rarePaths } = settings[story];
  const latencyMin = random.pick([300, 1_000]);
  return {
    ...rest,
    profile: 'watches',
    nodes,
    partitions: 16,
    network: { ...plan.network, latencyMin, latencyMax: 2 * latencyMin },
    clocks: plan.clocks.filter(({ node }) => nodes.includes(node)),
    clients: drawWriters(random, settings[story]),
    faults: numbered(drawFaults(random, nodes, story)),
    rarePaths,
    repair: { comparisonMs: exchangeMs },
    ...(story === 'begun-apart'
      ? {
          lateWatchersMs: apartMs.flatMap((atMs) =>
            [1, 2, 3, 4].map(() => atMs + random.between(900, 1_800)),
          ),
        }
      : { watchers: random.between(4, 6) }),
  };
}

/** Each key is written once, so a later change can't hide a missed one. */
function drawWriters(random: SeededRandom, { writers, keysOfEach }: Setting): readonly ClientPlan[] {
  return Array.from({ length: writers }, (_, index): ClientPlan => {
    const number = index + 1;
    const keys = Array.from({ length: keysOfEach }, (_, index) => ({
      bucket: 'default',
      key: `once-${number}-${index + 1}`,
    }));
    const pauseMs = Math.floor((spanMs * 0.8) / keysOfEach);
    return {
      name: `o${number}`,
      seed: random.next(),
      operations: keysOfEach,
      profile: 'blind',
      pauseMs,
      keys,
    };
  });
}

function drawFaults(random: SeededRandom, nodes: readonly string[], story: Story): readonly Timed[] {
  switch (story) {
    case 'restarts':
      return repeat(random, [1_000, 2_000], (atMs) => [
        crash(atMs, random.pick(nodes), random.between(20, 300)),
      ]);
    case 'far-behind':
      return repeat(random, [4_000, 5_000], (atMs) => farBehind(random, nodes, atMs));
    case 'long-comparisons':
      return repeat(random, [1_500, 2_500], (atMs) => [
        crash(atMs, random.pick(nodes), random.between(200, 600)),
      ]);
    case 'begun-apart':
      return apartMs.map((atMs) => {
        const node = random.pick(nodes);
        const to = nodes.filter((other) => other !== node);
        return {
          atMs,
          kind: 'partition',
          from: [node],
          to,
          direction: 'both',
          forMs: random.between(3_500, 4_500),
        };
      });
  }
}

/** Makes two nodes follow a third over slow links, one change at a time, until it is lost. */
function farBehind(random: SeededRandom, nodes: readonly string[], atMs: number): readonly Timed[] {
  const node = random.pick(nodes);
  const others = nodes.filter((other) => other !== node);
  others.splice(random.below(others.length), 1);
  others.splice(random.below(others.length), 1);
  const forMs = random.between(3_000, 3_800);
  return [
    ...others.map((to): Timed => ({ atMs, kind: 'slow-link', from: node, to, extraMs: 300, forMs })),
    crash(atMs + forMs - 10, node, random.between(200, 600)),
  ];
}

function crash(atMs: number, node: string, downMs: number): Timed {
  return { atMs, kind: 'crash', node, downMs, power: false };
}

function repeat(
  random: SeededRandom,
  [least, most]: readonly [number, number],
  draw: (atMs: number) => readonly Timed[],
): readonly Timed[] {
  const drawn: Timed[] = [];
  for (let atMs = random.between(800, 2_000); atMs < spanMs; atMs += random.between(least, most))
    drawn.push(...draw(atMs));
  return drawn;
}
