/**
 * Scenarios that are known to break consensus protocols, repeated within one seed. Random faults produce each only once in
 * thousands of seeds. The clusters are small, so most nodes replicate each key.
 */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { linearizableBucket, plainKey } from '../../workload/workload-buckets.ts';
import { numbered, type Timed } from './draw-faults.ts';
import type { ClientPlan, ClientProfile, SeedPlan } from './seed-plan.ts';

type Story = 'blackouts' | 'paused-leaders' | 'half-reached' | 'rot-in-turn' | 'wiped-in-turn';

const stories: readonly Story[] = [
  'blackouts',
  'paused-leaders',
  'half-reached',
  'rot-in-turn',
  'wiped-in-turn',
];
const spanMs = 15_000;

/** Returns the seed's scenario. Two seeds in five have one, in rotation. The rest keep the plans that detect planted bugs. */
export function storyOf(seed: number): Story | undefined {
  const place = [undefined, undefined, 0, undefined, 1][seed % 5];
  return place === undefined ? undefined : stories[(Math.floor(seed / 5) * 2 + place) % stories.length];
}

/** Replaces the plan's faults and clients with those of the scenario. */
export function withStory(random: SeededRandom, plan: SeedPlan, story: Story): SeedPlan {
  const nodes = plan.nodes.slice(0, story === 'half-reached' ? 5 : random.between(3, 4));
  const clocks = plan.clocks.filter(({ node }) => nodes.includes(node));
  const { trial: _, ...rest } = plan;
  const faults = numbered(new StoryDraw(random, nodes).draw(story));
  return { ...rest, nodes, clocks, faults, clients: drawClients(random, story) };
}

function drawClients(random: SeededRandom, story: Story): readonly ClientPlan[] {
  const client = (name: string, profile: ClientProfile, keys: readonly string[], times = 1): ClientPlan => {
    const operations = random.between(60, 90) * times;
    const pauseMs = Math.floor((spanMs * random.between(50, 75)) / 100 / operations);
    const named = keys.map((key) => ({ bucket: linearizableBucket.name, key }));
    return { name, seed: random.next(), operations, profile, pauseMs, keys: named };
  };
  const keys = ['k1', 'k2'];
  return [
    ...Array.from({ length: random.between(3, 4) }, (_, index) =>
      client(`l${index + 1}`, 'linearizer', keys),
    ),
    // Pollers catch states that are visible only briefly.
    ...(story === 'half-reached' ? ['p1', 'p2', 'p3'].map((name) => client(name, 'poller', keys, 4)) : []),
    // On slow disks, additions queue up and are applied together.
    ...(story === 'blackouts' ? ['t1', 't2', 't3', 't4', 't5', 't6'] : ['t1', 't2', 't3']).map((name) =>
      client(name, 'counter', ['count', plainKey], story === 'blackouts' ? 2 : 1),
    ),
  ];
}

class StoryDraw {
  readonly #random: SeededRandom;
  readonly #nodes: readonly string[];

  constructor(random: SeededRandom, nodes: readonly string[]) {
    this.#random = random;
    this.#nodes = nodes;
  }

  draw(story: Story): readonly Timed[] {
    switch (story) {
      case 'blackouts':
        return this.#repeat([1_200, 2_500], (atMs) => this.#blackout(atMs));
      case 'paused-leaders':
        return this.#repeat([2_500, 4_000], (atMs) => [
          {
            atMs,
            kind: 'suspend',
            node: this.#random.pick(this.#nodes),
            forMs: this.#random.between(1_300, 2_400),
          },
        ]);
      case 'half-reached':
        return this.#repeat([1_000, 1_600], (atMs) => this.#halfReached(atMs));
      case 'rot-in-turn':
      case 'wiped-in-turn': {
        // Only one disk may lose data, because three replicas can't survive two losses.
        const victim = this.#random.pick(this.#nodes);
        return this.#repeat([3_000, 4_500], (atMs) => this.#inTurn(atMs, victim, story));
      }
    }
  }

  #repeat(
    [least, most]: readonly [number, number],
    draw: (atMs: number) => readonly Timed[],
  ): readonly Timed[] {
    const drawn: Timed[] = [];
    for (
      let atMs = this.#random.between(800, 2_000);
      atMs < spanMs;
      atMs += this.#random.between(least, most)
    )
      drawn.push(...draw(atMs));
    return drawn;
  }

  /** Slows all disks and then cuts all power at once, which loses anything acknowledged too early. */
  #blackout(atMs: number): readonly Timed[] {
    const random = this.#random;
    const factor = random.pick([20, 50]);
    return this.#nodes.flatMap((node): Timed[] => [
      { atMs: atMs - 700, kind: 'slow-disk', node, factor, forMs: 800 },
      { atMs, kind: 'crash', node, downMs: random.between(20, 300), power: true },
    ]);
  }

  /** Lets a node reach only one peer. Others reach that peer too, and learn of writes that no majority has. */
  #halfReached(atMs: number): readonly Timed[] {
    const node = this.#random.pick(this.#nodes);
    const to = this.#others([node]);
    to.splice(this.#random.below(to.length), 1);
    const forMs = this.#random.between(800, 1_200);
    return [{ atMs, kind: 'partition', from: [node], to, direction: 'both', forMs }];
  }

  /** Makes one node miss writes. When it returns, a second node has lost them and the third is down. */
  #inTurn(atMs: number, victim: string, story: 'rot-in-turn' | 'wiped-in-turn'): readonly Timed[] {
    const random = this.#random;
    const behind = random.pick(this.#others([victim]));
    const awayMs = random.between(500, 1_200);
    const backMs = atMs + awayMs;
    const isolated = (node: string, fromMs: number, forMs: number): Timed => ({
      ...{
        atMs: fromMs,
        kind: 'partition',
        from: [node],
        to: this.#others([node]),
        direction: 'both',
        forMs,
      },
    });
    const loss: Timed =
      story === 'rot-in-turn'
        ? { atMs: backMs - 10, kind: 'bit-flip', node: victim, records: 100 }
        : { atMs: backMs - 10, kind: 'wipe', node: victim, downMs: random.between(10, 200) };
    const keeper = random.pick(this.#others([victim, behind]));
    return [isolated(behind, atMs, awayMs), loss, isolated(keeper, backMs - 5, random.between(1_400, 2_200))];
  }

  #others(than: readonly string[]): string[] {
    return this.#nodes.filter((node) => !than.includes(node));
  }
}
