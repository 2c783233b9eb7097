/** The sync that starts a watch, step by step. Mirrors `src/watch/range-sync.ts` and `range-difference.ts`. */

import type { ChangeLog } from '../../../src/watch/core/change-log.ts';
import type { Replica, World } from './world.ts';

interface RangeSync {
  readonly own: Replica;
  readonly peer: Replica;
  readonly range: readonly number[];
  /** The keys of the range that both nodes replicate, and that haven't been compared yet. */
  readonly keys: number[];
  readonly log: ChangeLog;
  readonly heldTo: number;
  step: 'root' | 'other root' | 'page' | 'other page' | 'pull' | 'push';
  /** The two replicas are read concurrently, so either can respond first. */
  order: readonly [Replica, Replica];
  first: string | number | undefined;
}

export class RangeSyncs {
  readonly #world: World;
  #running: RangeSync[] = [];
  readonly #ended: RangeSync[] = [];

  constructor(world: World) {
    this.#world = world;
  }

  begin(own: Replica, peer: Replica, range: readonly number[]): void {
    const world = this.#world;
    if (!own.isUp || !peer.isUp) return;
    if (this.#running.some((sync) => sync.own === own && sync.peer === peer && sync.range === range)) return;
    const keys = range.filter((key) => [own, peer].every((each) => world.replicasOfKey(key).includes(each)));
    const { log } = own;
    if (world.bug !== 'flush-left-out') world.flush(own);
    const start = { step: 'root', order: [own, peer], first: undefined } as const;
    this.#running.push({ own, peer, range, keys, log, heldTo: log.end, ...start });
  }

  /** Returns true if a sync of the range has begun after this position, and has succeeded. */
  isHeld(own: Replica, peer: Replica, range: readonly number[], position: number): boolean {
    return this.#ended.some(
      (sync) =>
        sync.log === own.log &&
        sync.peer === peer &&
        sync.heldTo >= position &&
        (sync.range === range || this.#world.bug === 'other-range-counts'),
    );
  }

  stopped(replica: Replica): void {
    const isNoticed = this.#world.bug !== 'restart-unnoticed';
    this.#running = this.#running.filter(
      ({ own, peer }) => own !== replica && !(isNoticed && peer === replica),
    );
  }

  advance(percent: number): void {
    const { random, isCalm } = this.#world;
    for (const sync of [...this.#running]) {
      if (!sync.peer.isUp || !random.percent(percent)) continue;
      if (!isCalm && random.percent(1)) this.#remove(sync);
      else if (sync.keys.length === 0) this.#end(sync);
      else this.#advance(sync, sync.keys[0] as number);
    }
  }

  #advance(sync: RangeSync, key: number): void {
    const world = this.#world;
    const { own, peer, keys } = sync;
    const next = (step: RangeSync['step'], isEqual = false): void => {
      sync.step = isEqual ? 'root' : step;
      if (isEqual) keys.shift();
    };
    if (sync.step === 'root' || sync.step === 'page')
      sync.order = world.random.percent(50) ? [own, peer] : [peer, own];
    const [first, second] = sync.order;
    switch (sync.step) {
      case 'root':
        sync.first = world.rootOf(first, key);
        next('other root');
        break;
      case 'other root': {
        const isKnown = sync.first !== undefined || world.bug === 'unknown-roots-match';
        next('page', isKnown && sync.first === world.rootOf(second, key));
        break;
      }
      case 'page':
        sync.first = first.disk[key];
        next('other page');
        break;
      case 'other page':
        next('pull', sync.first === second.disk[key]);
        break;
      case 'pull':
        world.take(own, key, peer.disk[key] as number, true);
        next('push');
        break;
      case 'push':
        if (world.bug !== 'only-pulled') world.take(peer, key, own.disk[key] as number, true);
        next('root', true);
        break;
    }
  }

  #end(sync: RangeSync): void {
    const world = this.#world;
    if (world.bug !== 'end-in-memory') world.flush(sync.peer);
    if (world.bug !== 'listed-too-early') world.flush(sync.own);
    world.log(() => `${sync.own.id} has synced keys ${sync.range.join()} with ${sync.peer.id}`);
    this.#ended.push(sync);
    this.#remove(sync);
  }

  #remove(sync: RangeSync): void {
    this.#running = this.#running.filter((other) => other !== sync);
  }
}
