/** The stories in which an operator changes the regions or their copies. */

import type { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { linearizableBucket } from '../../workload/workload-buckets.ts';
import type { Timed } from './draw-faults.ts';
import { linearizersOf, nodeFaults } from './region-faults.ts';
import {
  keysOf,
  Scene,
  type Story,
  type StoryPlan,
  shapeOf,
  smallSecondRegion,
  twoRegions,
  withTiebreaker,
} from './region-scene.ts';
import type { ClientPlan, OperatorAct, ReconfigurationPlan } from './seed-plan.ts';

export const changeStories: Readonly<Record<string, Story>> = {
  'add-region': addRegion,
  'change-copies': changeCopies,
  'remove-region': removeRegion,
  'lose-region': loseRegion,
  'change-members': changeMembers,
  'swap-regions': swapRegions,
};

const spanMs = 8_000;

/** A cluster gains its second region. In half of the seeds, it starts without regions. */
function addRegion(random: SeededRandom): StoryPlan {
  const us = random.pick([2, 3]);
  const scene = new Scene(random, shapeOf({ eu: 3, us }, { eu: 3 }), spanMs);
  const nodes = scene.nodesIn('us');
  const isNamed = random.percent(50);
  const atMs = random.between(300, 1_000);
  const copies = { default: { eu: 3, us }, lww: { eu: 2, us: 1 } };
  // One new node can't copy anything, although its neighbors reach all members.
  const stall = {
    atMs: 0,
    afterMapMs: 0,
    kind: 'partition',
    from: ['n4'],
    to: scene.nodesIn('eu'),
    direction: 'both',
    forMs: 5_000,
  } as const;
  const add = { atMs, kind: 'add-region', nodes, copies } as const;
  return {
    scene,
    faults: isNamed && random.percent(60) ? [stall] : faultsOf(scene),
    clients: clientsOf(scene),
    reconfiguration: operatorOf(
      isNamed ? [add] : [{ atMs: 0, kind: 'name-region', region: 'eu' }, add],
      nodes,
    ),
    regions: { ...(!isNamed && { copies: undefined }), barriers: scene.barriers('us', atMs) },
  };
}

/** A region gains or loses a bucket altogether, or only some of its copies. */
function changeCopies(random: SeededRandom): StoryPlan {
  const choices = [{ eu: 3 }, { eu: 3, us: 2 }, { eu: 2, us: 1 }, { us: 2 }];
  const before = random.pick(choices);
  const after = random.pick(choices.filter((copies) => copies !== before));
  const scene = new Scene(random, shapeOf({ eu: 3, us: 2 }, before, before, { eu: 2, us: 1 }), spanMs);
  const atMs = random.between(500, 2_000);
  const acts: OperatorAct[] = [{ atMs, kind: 'region-copies', bucket: 'default', copies: after }];
  const hasLinearizable = random.percent(30);
  if (hasLinearizable)
    acts.push({ atMs, kind: 'region-copies', bucket: linearizableBucket.name, copies: { eu: 1, us: 2 } });
  const aborts = !hasLinearizable && random.percent(20);
  // A barrier is rejected for a region without copies, which an abort may leave behind.
  const withCopies = aborts ? Object.keys(before) : scene.regions;
  return {
    scene,
    faults: faultsOf(scene),
    clients: [...clientsOf(scene), ...(hasLinearizable ? linearizersOf(scene, 2) : [])],
    reconfiguration: operatorOf(
      aborts
        ? [
            { ...(acts[0] as OperatorAct), timeoutMs: 500 },
            { atMs: atMs + random.between(500, 3_000), kind: 'abort' },
          ]
        : acts,
    ),
    regions: { barriers: [{ atMs: atMs + random.between(0, 1_000), region: random.pick(withCopies) }] },
  };
}

/** A region is removed while it takes local writes, some of which its relays fail to deliver. */
function removeRegion(random: SeededRandom): StoryPlan {
  const isStranded = !random.percent(35);
  const lonely = shapeOf({ eu: 3, us: 2 }, { eu: 1, us: 2 }, { eu: 3, us: 2 });
  const scene = new Scene(random, isStranded ? lonely : random.pick([twoRegions, smallSecondRegion]), spanMs);
  const atMs = random.between(1_000, 2_000);
  const us = scene.nodesIn('us');
  // The only replica that some keys have in `eu` gets nothing from `us` for as long as the change would take.
  const stranded: readonly Timed[] = [
    { atMs: 0, kind: 'partition', from: ['n3'], to: us, direction: 'both', forMs: 10_000 },
    ...scene.resets(['n3'], us, 9_900),
  ];
  const writer = {
    profile: 'blind',
    initialRegion: 'us',
    levels: 'local',
    movePercent: 0,
    spanMs: 3_000,
  } as const;
  return {
    scene,
    faults: isStranded ? stranded : [...faultsOf(scene), scene.cut('us', 200, atMs - 200)],
    clients: [
      ...clientsOf(scene).slice(0, 4),
      scene.client({ ...writer, keys: keysOf('default', 8, 'once-') }),
    ],
    reconfiguration: operatorOf([{ atMs, kind: 'remove-region', region: 'us', lost: false }]),
  };
}

/** A region is destroyed and then declared lost. */
function loseRegion(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, random.pick([smallSecondRegion, withTiebreaker]), spanMs);
  const atMs = random.between(1_500, 3_500);
  const losses = scene.nodesIn('us').map((node): Timed => ({ atMs, kind: 'loss', node }));
  const cuts = random.percent(50) ? [scene.cut('us', atMs - 700, 1_000)] : [];
  return {
    scene,
    faults: [...losses, ...cuts],
    clients: [...clientsOf(scene), ...(random.percent(50) ? linearizersOf(scene, 2) : [])],
    reconfiguration: operatorOf([
      { atMs: atMs + random.between(100, 2_000), kind: 'remove-region', region: 'us', lost: true },
    ]),
    regions: { leaderRegion: random.pick(['eu', 'us']) },
  };
}

/** A node of one region joins, leaves or is replaced. */
function changeMembers(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, shapeOf({ eu: 2, us: 4 }, { eu: 2, us: 3 }, { eu: 1, us: 2 }), spanMs);
  const atMs = random.between(500, 2_000);
  const act = random.pick<OperatorAct>([
    { atMs, kind: 'add', node: 'n6' },
    { atMs, kind: 'remove', node: 'n4' },
    { atMs, kind: 'replace', node: 'n4', by: 'n6', lost: false },
  ]);
  return {
    scene,
    faults: faultsOf(scene),
    clients: clientsOf(scene),
    reconfiguration: operatorOf([act], act.kind === 'remove' ? [] : ['n6']),
    regions: { barriers: [{ atMs: atMs + random.between(0, 1_500), region: 'us' }] },
  };
}

/** Two nodes restart with each other's regions, by mistake. Usually, the cluster has a stored map by then. */
function swapRegions(random: SeededRandom): StoryPlan {
  const scene = new Scene(random, smallSecondRegion, 5_000);
  const nodes = [random.pick(scene.nodesIn('eu')), random.pick(scene.nodesIn('us'))];
  return {
    scene,
    faults: [{ atMs: random.between(2_000, 2_500), kind: 'swap-regions', nodes, forMs: 3_000 }],
    clients: [scene.register(), ...scene.clients(3)],
    reconfiguration: operatorOf(
      random.percent(80) ? [{ atMs: 0, kind: 'create-bucket', name: 'extra' }] : [],
    ),
  };
}

function operatorOf(acts: readonly OperatorAct[], joining: readonly string[] = []): ReconfigurationPlan {
  return { joining, operators: [{ name: 'operator', acts }] };
}

/** Returns busy clients, because the phases of a change are short. */
function clientsOf(scene: Scene): readonly ClientPlan[] {
  const local = { levels: 'local', movePercent: 0, operations: 60 } as const;
  return [
    scene.register(),
    scene.client({ ...local, initialRegion: 'eu', profile: 'merger' }),
    scene.client({ ...local, initialRegion: 'us', profile: 'merger' }),
    ...scene.clients(2),
  ];
}

/** Half of the faults wait for the next map. */
function faultsOf(scene: Scene): readonly Timed[] {
  const { random } = scene;
  return [...nodeFaults(scene, 2), ...scene.wanFaults(1)].map((fault) =>
    random.percent(50) ? { ...fault, afterMapMs: random.between(0, 300) } : fault,
  );
}
