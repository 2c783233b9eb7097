/** Runs that follow a script, for planted bugs that random runs almost never find. The seed still picks the replicas and the keys. */

import { Exchanges } from './comparisons.ts';
import { RangeSyncs } from './range-syncs.ts';
import type { WatchBug } from './watch-bugs.ts';
import { quiesce } from './watch-model.ts';
import { Watcher } from './watcher.ts';
import { keyCount, type Replica, World } from './world.ts';

/** Returns the violation, if there is one. */
export type DirectedRun = (seed: number, bug?: WatchBug) => string | undefined;

/** This is enough for a sync, an exchange or a switch of replicas. */
const steps = 60;

function start(seed: number, bug?: WatchBug) {
  const world = new World(seed, bug);
  world.isCalm = true;
  const syncs = new RangeSyncs(world);
  return { world, syncs, exchanges: new Exchanges(world), watcher: new Watcher(world, syncs, 'w', false) };
}

/** One replica has a write when the watch starts. A peer restarts as soon as the sync has put that write in its queue. */
export const restartDuringSync: DirectedRun = (seed, bug) => {
  const { world, syncs, exchanges, watcher } = start(seed, bug);
  world.write();
  world.deliver();
  for (const replica of world.replicas) world.flush(replica);
  for (let step = 0; step < steps; step++, world.now++) {
    watcher.advance();
    syncs.advance(100);
    for (const replica of world.replicas.filter(({ queue }) => queue.length > 0)) {
      syncs.stopped(replica);
      world.stop(replica);
      world.start(replica);
    }
  }
  quiesce(world, exchanges, syncs, [watcher]);
  return world.violation;
};

/** The watch reads the first of a key's two log entries, and sends the newer state. It then moves to a replica that has only the older one. */
export const moveAfterPartialRead: DirectedRun = (seed, bug) => {
  const { world, syncs, exchanges, watcher } = start(seed, bug);
  const key = world.random.below(keyCount);
  const replica = world.random.pick(world.replicasOfKey(key));
  const follow = (): void => {
    for (let step = 0; step < steps; step++, world.now++) {
      watcher.advance();
      syncs.advance(100);
    }
  };
  const exchangeWith = (peer: Replica): void => {
    for (const own of world.replicas) exchanges.begin(own, peer);
    for (let step = 0; step < steps; step++, world.now++) exchanges.advance(100);
  };
  follow();
  for (const peer of world.replicas) exchangeWith(peer);
  follow();
  world.take(replica, key, 0b01);
  world.flush(replica);
  exchangeWith(replica);
  world.take(replica, key, 0b11);
  world.flush(replica);
  watcher.advance();
  world.stop(replica);
  follow();
  return world.violation;
};
