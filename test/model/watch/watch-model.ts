/**
 * Random runs of watchers that follow the homes of a few partitions, through the store's own rules for watches (`src/core/watch`). Writes come late,
 * homes stop and start, and logs are short. `README.md` says what is checked, and what is taken for granted.
 */

import { Exchanges } from './comparisons.ts';
import type { WatchBug } from './watch-bugs.ts';
import { Watcher } from './watcher.ts';
import { type Trace, World } from './world.ts';

const steps = 500;
const lastSteps = 400;

export interface WatchModelRun {
  readonly violation: string | undefined;
  /** Gaps that clients were told of, and watches that went on at another home without one: runs without them say nothing. */
  readonly gaps: number;
  readonly moves: number;
}

/** One run, wholly determined by its seed. */
export function runWatchModel(seed: number, bug?: WatchBug, trace?: Trace): WatchModelRun {
  const world = new World(seed, bug, trace);
  const { random, homes: replicas } = world;
  const exchanges = new Exchanges(world);
  const watchers = [1, 2].map((at) => new Watcher(world, exchanges, `w${at}`, at === 1));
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
        world.stop(replica);
      }
    }
    if (random.below(1_000) < 2) world.beginLog(random.pick(replicas));
    if (random.percent(10)) exchanges.begin(random.pick(replicas), random.pick(replicas));
    exchanges.advance(50);
    for (const [at, watcher] of watchers.entries())
      if (random.percent(watcherPercents[at] as number)) watcher.advance();
  }
  if (world.violation === undefined) comeToRest(world, exchanges, watchers);
  return { violation: world.violation, gaps: world.gaps, moves: world.moves };
}

/** All that is under way arrives, and all homes become equal. Then every watcher has to know everything. */
function comeToRest(world: World, exchanges: Exchanges, watchers: readonly Watcher[]): void {
  const { homes: replicas, random } = world;
  world.isCalm = true;
  for (const replica of replicas) if (!replica.isUp) world.start(replica);
  world.deliverAll();
  for (const end = world.now + lastSteps; world.now < end; world.now++) {
    for (const replica of replicas) world.flush(replica);
    world.acknowledge();
    if (random.percent(20)) exchanges.begin(random.pick(replicas), random.pick(replicas));
    exchanges.advance(100);
    for (const watcher of watchers) watcher.advance();
  }
  for (const watcher of watchers) watcher.check();
}
