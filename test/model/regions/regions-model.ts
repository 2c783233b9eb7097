/** A randomized model of one key in three regions. `README.md` describes the faults, the checks and the assumptions. */

import { Barrier } from './barrier.ts';
import { advanceChange, startChange } from './change.ts';
import { regions } from './check.ts';
import { collect, exchange } from './exchanges.ts';
import { corruptRecord, loseRegion, wipeDisks } from './faults.ts';
import { replay } from './hints.ts';
import { isReadable, read, restore } from './reads.ts';
import type { RegionsBug } from './regions-bugs.ts';
import type { Counts, Trace } from './state.ts';
import { World } from './world.ts';
import { write, writeHintsOnly } from './writes.ts';

const steps = 2_000;
/** Each write is one bit of a small integer. */
const writesMax = 30;
const levels = ['local-quorum', 'local-quorum', 'local-quorum', 'quorum', 'each-quorum'] as const;

export interface RegionsModelRun {
  readonly violation: string | undefined;
  readonly counts: Counts;
}

/** An event and its frequency per 1,000 steps. */
type Event = readonly [perMille: number, act: () => void];

export function runRegionsModel(seed: number, bug?: RegionsBug, trace?: Trace): RegionsModelRun {
  const world = new World(seed, bug, trace);
  // Tombstones are collected only if deletes are frequent and the replicas stay the same and in sync.
  const collectsOften = world.random.percent(15);
  const events = [
    ...clientEvents(world, collectsOften),
    ...backgroundEvents(world, collectsOften),
    ...faultEvents(world),
  ];
  for (; world.now <= steps && world.check.violation === undefined; world.now++) {
    let draw = world.random.below(1_000);
    const event = events.find(([perMille]) => {
      draw -= perMille;
      return draw < 0;
    });
    if (event === undefined) world.deliver(world.messages);
    else event[1]();
    if (world.now % 25 === 0) world.check.possibleReads((node) => isReadable(world, node));
  }
  return { violation: world.check.violation, counts: world.counts };
}

function clientEvents(world: World, collectsOften: boolean): readonly Event[] {
  const { random, nodes } = world;
  const deletePercent = collectsOften ? 60 : random.pick([0, 30]);
  const weakPercent = random.pick([0, 10, 40]);
  let writes = 0;
  const startWrite = (): void => {
    const entry = random.pick(nodes);
    if (writes === writesMax || entry.isLost) return;
    const intent = {
      entry,
      bit: 1 << writes++,
      level: random.pick(levels),
      isDelete: random.percent(deletePercent),
      isSloppy: false,
    };
    if (!random.percent(weakPercent)) write(world, intent);
    else if (random.percent(50)) writeHintsOnly(world, entry, intent.bit);
    else write(world, random.percent(50) ? { ...intent, isSloppy: true } : { ...intent, level: 'local-one' });
  };
  return [
    [random.pick([5, 15]), startWrite],
    [random.pick([5, 30]), () => read(world, random.pick(nodes), random.pick(levels))],
  ];
}

/** Each run turns some of these off, because repairs hide mistakes and membership changes hold up the rest. */
function backgroundEvents(world: World, collectsOften: boolean): readonly Event[] {
  const { random, nodes } = world;
  let barrier: Barrier | undefined;
  const advanceBarrier = (): void => {
    if (barrier === undefined || barrier.isOver) barrier = new Barrier(world);
    barrier.advance();
  };
  const sync = (): void => {
    const node = random.pick(world.newestMap.present);
    if (node.map.present.includes(node)) exchange(world, node, random.pick(node.map.present));
  };
  const recover = (): void => {
    for (const node of nodes) {
      if (node.store.isCorrupt) restore(world, node);
      if (node.store.isSyncing) exchange(world, node, random.pick(node.map.present));
    }
  };
  const replayHint = (): void => {
    // Hints are most dangerous when they outlive a tombstone.
    if (collectsOften && world.counts.collections === 0) return;
    const keeper = random.pick(nodes);
    if (keeper.store.hints.length > 0) replay(world, keeper, random.pick(keeper.store.hints));
  };
  const spreadMap = (): void => {
    for (let left = 3; left > 0; left--) world.serves(random.pick(nodes), world.newestMap);
  };
  return [
    [random.pick(collectsOften ? [0, 1] : [0, 2, 50]), () => startChange(world)],
    [random.pick([30, 100]), () => advanceChange(world)],
    [random.pick([30, 100]), spreadMap],
    [collectsOften ? 200 : random.pick([0, 0, 30, 150]), sync],
    [collectsOften ? 100 : random.pick([0, 10, 40]), replayHint],
    [random.pick([0, 40]), advanceBarrier],
    [random.pick([5, 30]), () => collect(world, random.pick(world.newestMap.present))],
    [15, recover],
    [15, () => world.deliver(world.stalled)],
  ];
}

function faultEvents(world: World): readonly Event[] {
  const { random } = world;
  const cutOrHeal = (): void => {
    world.cutOff = world.cutOff === undefined && random.percent(50) ? random.pick(regions) : undefined;
    world.trace?.(`cut off: ${world.cutOff ?? 'no region'}`);
  };
  return [
    [random.pick([0, 5]), cutOrHeal],
    [random.pick([0, 0, 10]), () => corruptRecord(world)],
    [random.pick([0, 0, 3]), () => wipeDisks(world)],
    [random.pick([0, 0, 2]), () => loseRegion(world)],
  ];
}
