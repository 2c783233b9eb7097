/** The stories with regions in which the members and the copies stay the same. */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { linearizableBucket } from '../../workload/workload-buckets.ts';
import { drawTimed, type Timed } from './draw-faults.ts';
import {
  keysOf,
  Scene,
  type Story,
  type StoryPlan,
  shapes,
  simpleProfiles,
  smallSecondRegion,
  withTiebreaker,
} from './region-scene.ts';
import type { ClientPlan } from './seed-plan.ts';

export const stableStories: Readonly<Record<string, Story>> = {
  mixed,
  cuts,
  'no-faults': noFaults,
  linearizable,
  'scans-and-watches': scansAndWatches,
  'long-cut': longCut,
};

/** Every kind of fault, within and between regions. */
function mixed(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, random.pick(shapes), 7_000);
  const faults = [...drawTimed(random, { ...scene, buffers: false }), ...scene.wanFaults(2)];
  // A local quorum of one replica doesn't survive the loss of its disk, and `updates-count` allows no losses.
  const losesData = faults.some(({ kind }) => ['wipe', 'restore', 'bit-flip'].includes(kind));
  const updaters = random.percent(50) ? updatersOf(scene, losesData ? 'global' : 'mixed') : [];
  return { scene, faults, clients: [scene.register(), ...scene.clients(5), ...updaters] };
}

/** Only the links between regions fail, so local requests must not notice. */
function cuts(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, random.pick(shapes), 7_000);
  const clients = Array.from({ length: 5 }, () => scene.client({ profile: random.pick(simpleProfiles) }));
  return {
    scene,
    isCalm: true,
    faults: scene.wanFaults(4),
    clients: [
      scene.register(),
      scene.client({ profile: 'deleter', levels: 'local' }),
      ...clients,
      ...updatersOf(scene, 'local'),
    ],
    regions: { isLocallyCalm: true, delayMs: random.pick([40, 75, 150]) },
  };
}

/** Nothing fails and no client retries, so each write crosses into each region once. */
function noFaults(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, random.pick(shapes), 2_500);
  return {
    scene,
    isCalm: true,
    faults: [],
    clients: [...scene.clients(4, { profile: 'merger' }), ...scene.clients(2, { profile: 'blind' })],
    regions: { isLocallyCalm: true, delayMs: random.pick([40, 75, 150]) },
  };
}

function linearizable(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, random.pick([withTiebreaker, random.pick(shapes)]), 7_000);
  const leaderRegion = random.pick(Object.keys(scene.shape.copies[linearizableBucket.name] ?? {}));
  return {
    scene,
    faults: [...nodeFaults(scene, 4), ...scene.wanFaults(2)],
    clients: [...linearizersOf(scene, 4), scene.client()],
    regions: { leaderRegion },
  };
}

function scansAndWatches(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, random.pick(shapes), 5_000);
  const keys = [...keysOf('default', 6), ...keysOf('default', 3, 'g1:row-')];
  return {
    scene,
    faults: [...nodeFaults(scene, 3), ...scene.wanFaults(2)],
    clients: [...scene.clients(2, { profile: 'blind', keys }), ...scene.clients(2, { keys })],
    ...(random.percent(50) ? { scanners: 2 } : { watchers: 2 }),
  };
}

/** A cut outlasts the grace period, while one side deletes keys that the other side holds. */
function longCut(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, random.pick([smallSecondRegion, withTiebreaker]), 6_000);
  const graceMs = 12_000;
  const atMs = random.between(1_500, 2_500);
  const forMs = graceMs + random.between(8_000, 11_000);
  const keys = keysOf('default', 8);
  const local = { keys, levels: 'local', movePercent: 0 } as const;
  const endMs = atMs + forMs;
  return {
    scene,
    isCalm: random.percent(50),
    faults: [
      scene.cut('us', atMs, forMs, random.pick(['both', 'both', 'one-way'])),
      // The last fault keeps the run going until the cut has ended.
      ...scene.resets(scene.nodesIn('us'), scene.nodesIn('eu'), endMs - 50),
    ],
    clients: [
      scene.client({ ...local, profile: 'blind', spanMs: atMs }),
      ...scene.clients(2, { ...local, profile: 'deleter', home: 'eu', operations: 40 }),
      scene.client({ ...local, profile: 'deleter', home: 'us', keys: keys.slice(0, 2) }),
      scene.client({ keys, profile: 'reader', levels: 'local', movePercent: 50, spanMs: endMs + 5_000 }),
    ],
    repair: { graceMs, comparisonMs: 2_000 },
  };
}

/** Draws faults that destroy no synced data. */
export function nodeFaults({ random, nodes, spanMs }: Scene, count: number): readonly Timed[] {
  const kinds = [
    'crash',
    'partition',
    'suspend',
    'restart',
    'slow-link',
    'half-open',
    'slow-disk',
    'cut',
  ] as const;
  return drawTimed(random, { nodes, spanMs, buffers: false, only: { kinds, count } });
}

export function linearizersOf(scene: Scene, count: number): readonly ClientPlan[] {
  const keys = keysOf(linearizableBucket.name, 2);
  return scene.clients(count, { profile: 'linearizer', keys, levels: 'global', operations: 20 });
}

function updatersOf(scene: Scene, levels: 'local' | 'global' | 'mixed'): readonly ClientPlan[] {
  return scene.clients(2, {
    profile: 'updater',
    keys: keysOf('default', 1, 'tally-'),
    levels,
    operations: 20,
  });
}
