/** Step-by-step anti-entropy between two replicas: compare hashes, list the differences, then repair in both directions. */

import type { LogPlace } from '../../../src/watch/core/resume-point.ts';
import { keyCount, type Replica, type World } from './world.ts';

interface Exchange {
  readonly own: Replica;
  readonly peer: Replica;
  readonly begunAt: number;
  /** The keys that both nodes replicate. */
  readonly keys: readonly number[];
  place: LogPlace | undefined;
  step: 'first' | 'hash' | 'list' | 'peer takes' | 'end';
  at: number;
  /** The peer's state when it was last read. */
  theirs: number;
}

export class Exchanges {
  readonly #world: World;
  #all: Exchange[] = [];

  constructor(world: World) {
    this.#world = world;
  }

  begin(own: Replica, peer: Replica): void {
    const { now } = this.#world;
    if (own === peer || !own.isUp || !peer.isUp || this.#all.some((other) => other.own === own)) return;
    const keys = Array.from({ length: keyCount }, (_, key) => key).filter((key) => {
      const replicas = this.#world.replicasOfKey(key);
      return replicas.includes(own) && replicas.includes(peer);
    });
    const start = { own, peer, keys, begunAt: now, place: undefined };
    this.#all.push({ ...start, step: 'first', at: 0, theirs: 0 });
  }

  stopped(replica: Replica): void {
    this.#all = this.#all.filter(({ own, peer }) => own !== replica && peer !== replica);
  }

  advance(percent: number): void {
    const { random, isCalm } = this.#world;
    for (const exchange of [...this.#all]) {
      if (!random.percent(percent)) continue;
      if (isCalm || !random.percent(2)) this.#advance(exchange);
      else this.#breakOff(exchange);
    }
  }

  #breakOff(exchange: Exchange): void {
    if (this.#world.bug === 'broken-off-counts' && exchange.step !== 'first') this.#ended(exchange);
    this.#remove(exchange);
  }

  #advance(exchange: Exchange): void {
    const { own, peer, keys, at } = exchange;
    const world = this.#world;
    const key = keys[at] as number;
    switch (exchange.step) {
      case 'first':
        exchange.place = world.writtenPlace(peer);
        exchange.step = keys.length > 0 ? 'hash' : 'end';
        return;
      case 'hash':
        exchange.theirs = peer.taken[key] as number;
        if (own.taken[key] === exchange.theirs) this.#next(exchange);
        else exchange.step = 'list';
        return;
      case 'list':
        exchange.theirs = peer.disk[key] as number;
        if (own.disk[key] === exchange.theirs) {
          this.#next(exchange);
          return;
        }
        world.take(own, key, exchange.theirs, true);
        world.flush(own);
        exchange.step = 'peer takes';
        return;
      case 'peer takes':
        world.take(peer, key, own.disk[key] as number, true);
        this.#next(exchange);
        return;
      case 'end':
        if (world.bug !== 'end-in-memory') world.flush(peer);
        if (world.bug === 'place-read-late') exchange.place = world.writtenPlace(peer);
        this.#ended(exchange);
        this.#remove(exchange);
    }
  }

  #next(exchange: Exchange): void {
    exchange.at++;
    exchange.step = exchange.at < exchange.keys.length ? 'hash' : 'end';
  }

  #ended({ own, peer, begunAt, place }: Exchange): void {
    this.#world.log(() => `${own.id} at ${own.log.end} has synced with ${peer.id} at ${place?.position}`);
    own.compared.add({ node: peer.id, begunAtMicros: begunAt, endedAt: own.log.end, place });
  }

  #remove(exchange: Exchange): void {
    this.#all = this.#all.filter((other) => other !== exchange);
  }
}
