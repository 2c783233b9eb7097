/** The stories with regions in which the members and the copies stay the same. */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { linearizableBucket } from '../../workload/workload-buckets.ts';
import { drawTimed, type Timed } from './draw-faults.ts';
import {
  keysOf,
  Scene,
  type Story,
  type StoryPlan,
  shapeOf,
  shapes,
  simpleProfiles,
  smallSecondRegion,
  twoRegions,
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
  'empty-region': emptyRegion,
  rot,
  'stranded-hints': strandedHints,
  'tight-lag': tightLag,
  'late-relay': lateRelay,
};

/** Every kind of fault, within and between regions. */
function mixed(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, random.pick(shapes), 7_000);
  const faults = [...drawTimed(random, { ...scene, buffers: false }), ...scene.wanFaults(2)];
  // A local quorum of one replica doesn't survive the loss of its disk, and `updates-count` allows no losses.
  const losesData = faults.some(({ kind }) => ['wipe', 'restore', 'bit-flip'].includes(kind));
  const updaters = random.percent(50) ? updatersOf(scene, losesData ? 'global' : 'mixed') : [];
  const barriers = random.percent(50)
    ? [{ atMs: random.between(1_000, 6_000), region: random.pick(['eu', 'us']) }]
    : [];
  return {
    scene,
    faults,
    clients: [scene.register(), ...scene.clients(5), ...updaters],
    regions: { barriers },
  };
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
  // A write that is about to miss its deadline may bypass the relay.
  const patient = { writeTimeoutMs: 2_000 };
  return {
    scene,
    isCalm: true,
    faults: [],
    clients: [
      ...scene.clients(4, { ...patient, profile: 'merger' }),
      ...scene.clients(2, { ...patient, profile: 'blind' }),
    ],
    regions: { isLocallyCalm: true, countsWanCopies: true, delayMs: random.pick([40, 75, 150]) },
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
  const forMs = graceMs + random.between(10_000, 12_000);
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
      scene.client({ ...local, profile: 'blind', initialRegion: 'eu', spanMs: atMs }),
      // The region `us` has no copies of these keys, so it must not fall back to hints.
      scene.client({
        ...local,
        profile: 'blind',
        initialRegion: 'us',
        keys: keysOf('short-lived', 2),
        operations: 15,
      }),
      ...scene.clients(2, { ...local, profile: 'deleter', initialRegion: 'eu', operations: 40 }),
      scene.client({ ...local, profile: 'deleter', initialRegion: 'us', keys: keys.slice(0, 2) }),
      scene.client({ keys, profile: 'reader', levels: 'local', movePercent: 50, spanMs: endMs + 5_000 }),
    ],
    repair: { graceMs, comparisonMs: 2_000 },
  };
}

/** A whole region restarts with empty disks during a cut, while its clients keep reading. */
function emptyRegion(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, random.pick([smallSecondRegion, withTiebreaker]), 6_000);
  const atMs = random.between(1_500, 2_500);
  const wipes = scene
    .nodesIn('us')
    .map((node): Timed => ({ atMs, kind: 'wipe', node, downMs: random.between(10, 500) }));
  const reader = {
    profile: 'reader',
    initialRegion: 'us',
    levels: 'local',
    movePercent: 0,
    operations: 60,
  } as const;
  return {
    scene,
    faults: [...wipes, scene.cut('us', atMs + random.pick([0, 600, 900]), random.between(500, 3_000))],
    clients: [
      ...scene.clients(3, { profile: 'merger', levels: 'each', spanMs: 2_000, operations: 20 }),
      scene.client(reader),
      scene.client(),
    ],
  };
}

/** A replica's records rot when its region has writes that the other regions lack, and its neighbors are slower than they are. */
function rot(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, twoRegions, 5_000);
  const [node, neighbor, ...others] = scene.nodes as [string, string, ...string[]];
  const atMs = random.between(2_500, 3_000);
  // Most keys are written once, so that the node's own hints can't spread what its neighbor coordinated.
  const local = {
    initialRegion: 'eu',
    levels: 'local',
    movePercent: 0,
    keys: keysOf('default', 12),
  } as const;
  const cut = { kind: 'partition', direction: 'both' } as const;
  return {
    scene,
    isCalm: random.percent(50),
    faults: [
      { ...cut, atMs: 0, from: [node, neighbor], to: others, forMs: atMs },
      ...scene.resets([node, neighbor], others, atMs - 300),
      { ...cut, atMs: atMs - 20, from: [neighbor], to: [node, ...others], forMs: 4_000 },
      { atMs: atMs - 10, kind: 'bit-flip', node, records: 100 },
      ...scene.resets([neighbor], [node], atMs + 3_500),
    ],
    clients: [
      ...scene.clients(4, { ...local, profile: 'blind', spanMs: 2_000, operations: 8, writeTimeoutMs: 150 }),
      ...scene.clients(3, { ...local, profile: 'reader' }),
    ],
  };
}

/** An isolated node acknowledges writes with hints. A barrier then starts while it reaches the other region, but not its own. */
function strandedHints(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, shapeOf({ eu: 3, us: 2 }, { eu: 1, us: 2 }, { eu: 2, us: 1 }), 4_000);
  const [node, ...neighbors] = scene.nodesIn('eu') as [string, ...string[]];
  const forMs = random.between(3_500, 4_000);
  const cut = { atMs: 0, kind: 'partition', from: [node], direction: 'both' } as const;
  return {
    scene,
    isCalm: random.percent(50),
    faults: [
      { ...cut, to: scene.nodesIn('us'), forMs },
      { ...cut, to: neighbors, forMs: forMs + 4_000 },
      ...scene.resets([node], [...neighbors, ...scene.nodesIn('us')], 10),
      ...scene.resets([node], neighbors, forMs + 3_900),
    ],
    clients: [
      ...scene.clients(5, {
        profile: 'blind',
        initialRegion: 'eu',
        movePercent: 0,
        levels: 'local',
        writeTimeoutMs: 150,
      }),
      scene.client({ initialRegion: 'us' }),
    ],
    regions: {
      barriers: scene.barriers('us', forMs),
      delayMs: random.pick([10, 40]),
    },
  };
}

/** A distant region with one replica takes writes constantly, so a lag that is too low by one round trip shows. */
function tightLag(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, shapeOf({ eu: 1, us: 1, ap: 1 }, { eu: 1, us: 1, ap: 1 }), 5_000);
  return {
    scene,
    isCalm: true,
    faults: scene.wanFaults(2),
    clients: scene.clients(3, { profile: 'merger', levels: 'local', movePercent: 0, operations: 120 }),
    repair: { comparisonMs: 1_000 },
    regions: { delayMs: 150, lagCheckMs: 40, isLocallyCalm: true },
  };
}

/** Writes reach a relay so late that its neighbors have collected the tombstones of their keys, which it can't do yet. */
function lateRelay(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, shapeOf({ eu: 1, us: 2 }, { eu: 1, us: 2 }), 1_200);
  const extraMs = random.between(18_000, 20_000);
  const [relay, neighbor] = random.pick([
    ['n2', 'n3'],
    ['n3', 'n2'],
  ] as const);
  const link = { from: 'n1', to: relay };
  const client = {
    profile: 'deleter',
    initialRegion: 'eu',
    levels: 'local',
    movePercent: 0,
    keys: keysOf('default', 20),
  } as const;
  return {
    scene,
    isCalm: true,
    faults: [
      { ...link, atMs: 0, kind: 'slow-link', extraMs, forMs: extraMs + 2_000 },
      // Anti-entropy with the relay would soon give the tombstones back to the neighbor.
      { atMs: 15_500, kind: 'slow-link', from: neighbor, to: relay, extraMs: 1_200, forMs: 7_000 },
      // The last fault keeps the run going until the writes have arrived.
      { ...link, atMs: extraMs + 2_000, kind: 'cut' },
    ],
    clients: scene.clients(6, client),
    repair: { graceMs: 12_000, comparisonMs: 1_000 },
    regions: { lagCheckMs: 2_000 },
  };
}

/** Draws faults that destroy no synced data. */
export function nodeFaults(
  { random, nodes, spanMs }: Pick<Scene, 'random' | 'nodes' | 'spanMs'>,
  count: number,
): readonly Timed[] {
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
