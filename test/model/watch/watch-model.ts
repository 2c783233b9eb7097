/** A randomized model of watches on a few partitions. `README.md` describes the faults, the checks and the assumptions. */

import { Exchanges } from './comparisons.ts';
import { RangeSyncs } from './range-syncs.ts';
import type { WatchBug } from './watch-bugs.ts';
import { Watcher } from './watcher.ts';
import { type Trace, World } from './world.ts';

const steps = 500;
const lastSteps = 400;

export interface WatchModelRun {
  readonly violation: string | undefined;
  /** The numbers of reported gaps and of replica switches without a gap. Runs without any prove nothing. */
  readonly gaps: number;
  readonly moves: number;
}

export function runWatchModel(seed: number, bug?: WatchBug, trace?: Trace): WatchModelRun {
  const world = new World(seed, bug, trace);
  const { random, replicas } = world;
  const exchanges = new Exchanges(world);
  const syncs = new RangeSyncs(world);
  const watchers = [1, 2].map((at) => new Watcher(world, syncs, `w${at}`, at === 1));
  const stopsPerMille = random.pick([0, 2, 10]);
  const watcherPercents = watchers.map(() => random.pick([5, 40, 90]));
  for (; world.now <= steps && world.violation === undefined; world.now++) {
    if (random.percent(6)) world.write();
    if (random.percent(30)) world.deliver();
    if (random.percent(10)) world.acknowledge();
    for (const replica of replicas) {
      if (replica.isUp && random.percent(replica.diskPercent)) world.store(replica);
      if (!replica.isUp && random.percent(4)) world.start(replica);
      else if (replica.isUp && random.below(1_000) < stopsPerMille) {
        exchanges.stopped(replica);
        syncs.stopped(replica);
        world.stop(replica);
      }
    }
    if (random.below(1_000) < 2) world.beginLog(random.pick(replicas));
    if (random.percent(10)) exchanges.begin(random.pick(replicas), random.pick(replicas));
    exchanges.advance(50);
    syncs.advance(80);
    for (const [at, watcher] of watchers.entries())
      if (random.percent(watcherPercents[at] as number)) watcher.advance();
  }
  if (world.violation === undefined) quiesce(world, exchanges, syncs, watchers);
  return { violation: world.violation, gaps: world.gaps, moves: world.moves };
}

/** Delivers everything in flight and syncs all replicas. Every watcher must then be up to date. */
export function quiesce(
  world: World,
  exchanges: Exchanges,
  syncs: RangeSyncs,
  watchers: readonly Watcher[],
): void {
  const { replicas, random } = world;
  world.isCalm = true;
  for (const replica of replicas) if (!replica.isUp) world.start(replica);
  world.deliverAll();
  for (const end = world.now + lastSteps; world.now < end; world.now++) {
    for (const replica of replicas) world.flush(replica);
    world.acknowledge();
    if (random.percent(20)) exchanges.begin(random.pick(replicas), random.pick(replicas));
    exchanges.advance(100);
    syncs.advance(100);
    for (const watcher of watchers) watcher.advance();
  }
  for (const watcher of watchers) watcher.check();
}
