/**
 * The plans of the profile `regions`. Each seed tells one story, in rotation, because random faults rarely produce the schedules that
 * break replication between regions. The clusters are small and the runs short, so that thousands of seeds are affordable.
 */

import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { numbered } from './draw-faults.ts';
import { changeStories } from './region-changes.ts';
import { stableStories } from './region-faults.ts';
import type { Story } from './region-scene.ts';
import type { PlanProfile, SeedPlan } from './seed-plan.ts';

const regionsStream = 0x1_0000_0000 * 0x7267;

const stories: readonly (readonly [string, Story])[] = Object.entries({ ...stableStories, ...changeStories });

/** `baseOf` returns the seed's plan for another profile, which supplies the background noise. */
export function regionsPlanOf(seed: number, baseOf: (profile: PlanProfile) => SeedPlan): SeedPlan {
  const random = new SeededRandom(seed + regionsStream);
  const [story, draw] = stories[seed % stories.length] as (typeof stories)[number];
  const { scene, faults, isCalm = false, regions, ...rest } = draw(random);
  const { network, disk, clocks, rarePaths } = baseOf(isCalm ? 'quiet' : 'mixed');
  const { nodes, ofNodes, shape } = scene;
  return {
    seed,
    nodes,
    partitions: 8,
    // A small send buffer would allow only a few bytes per round trip between regions.
    network: { ...network, sendBytesMax: Math.max(64_000, network.sendBytesMax ?? 0) },
    disk: isCalm
      ? { writeMin: 20, writeMax: 100, syncMin: 100, syncMax: 1_000, stallPercent: 0, stallMicros: 0 }
      : disk,
    clocks: nodes.map((node, index) => ({ wallOffsetMicros: 0, driftPpm: 0, ...clocks[index], node })),
    faults: numbered(faults),
    rarePaths,
    profile: 'regions',
    repair: { comparisonMs: 2_000 },
    regions: {
      story,
      ofNodes,
      copies: shape.copies,
      delayMs: random.pick([10, 40, 40, 75, 150]),
      lagCheckMs: 500,
      ...regions,
    },
    ...rest,
  };
}
