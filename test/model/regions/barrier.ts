/** The failover barrier, with the steps of `src/repair/regions/barrier.ts`. */

import { skippedMajority } from '../../../src/repair/core/barrier-scope.ts';
import { exchange } from './exchanges.ts';
import { replay } from './hints.ts';
import { type ClusterMap, type Hint, idsOf, type Node, type Store } from './state.ts';
import type { World } from './world.ts';

interface Attempt {
  readonly map: ClusterMap;
  step: 'drain' | 'sync' | 'confirm';
  stepAt: number;
  waiting: readonly Node[];
  /** Each member's store and counted hints when it first responded. */
  readonly noted: Map<Node, { readonly store: Store; readonly hints: readonly Hint[] }>;
  /** What each member held when it last responded. Later losses are outside the promise. */
  readonly held: Map<Node, number>;
}

export class Barrier {
  isOver = false;
  readonly #world: World;
  readonly #coordinator: Node;
  readonly #region: string;
  readonly #without: readonly Node[];
  readonly #members: readonly Node[];
  readonly #needed: number;
  #attempt: Attempt | undefined;

  constructor(world: World) {
    const { random, nodes, newestMap } = world;
    this.#world = world;
    this.#coordinator = random.pick(nodes);
    this.#region = random.pick([...newestMap.present, ...newestMap.other]).region;
    this.#without = random.percent(30)
      ? [random.pick(newestMap.present), random.pick([...newestMap.present, ...nodes])]
      : [];
    this.#members = nodes.filter((node) => !this.#without.includes(node));
    this.#needed = world.check.acknowledged(this.#without.length > 0);
    world.trace?.(`a barrier for ${this.#region} starts, without [${idsOf(this.#without)}]`);
  }

  advance(): void {
    const world = this.#world;
    if (this.#attempt?.map !== this.#coordinator.map) this.#attempt = this.#begin();
    const attempt = this.#attempt;
    if (attempt === undefined) return;
    attempt.waiting = attempt.waiting.filter((member) => !this.#poll(attempt, member));
    if (attempt.waiting.length > 0 || this.#attempt !== attempt) return;
    attempt.stepAt = world.now;
    if (attempt.step === 'confirm') this.#succeed(attempt);
    else if (attempt.step === 'sync') [attempt.step, attempt.waiting] = ['confirm', this.#members];
    else
      [attempt.step, attempt.waiting] = [
        'sync',
        this.#members.filter(({ region }) => region === this.#region),
      ];
  }

  #begin(): Attempt | undefined {
    const { bug, regionOf, now } = this.#world;
    const { map } = this.#coordinator;
    if (map.phase !== 'stable' && bug !== 'barrier-during-copy') return undefined;
    const skipped = skippedMajority(idsOf(map.present), idsOf(this.#without), regionOf);
    this.isOver = skipped !== undefined && bug !== 'barrier-skips-majority';
    if (this.isOver) return undefined;
    return { map, step: 'drain', stepAt: now, waiting: this.#members, noted: new Map(), held: new Map() };
  }

  /** Returns true if the member has completed the step. */
  #poll(attempt: Attempt, member: Node): boolean {
    const world = this.#world;
    if (!world.reaches(this.#coordinator, member)) return false;
    if (!world.serves(member, attempt.map)) {
      world.serves(this.#coordinator, member.map);
      return false;
    }
    const { store } = member;
    const noted = attempt.noted.get(member) ?? {
      store,
      hints: store.hints.filter((hint) => this.#mustDeliver(hint)),
    };
    attempt.noted.set(member, noted);
    if (noted.store !== store && world.bug !== 'barrier-ignores-new-store') this.#attempt = undefined;
    // The barrier doesn't verify records that the member has already stored.
    if (store.isCorrupt) attempt.held.delete(member);
    else attempt.held.set(member, store.record.seen);
    if (attempt.step === 'sync') return this.#sync(attempt, member);
    const hint =
      attempt.step === 'drain' ? noted.hints.find((each) => store.hints.includes(each)) : undefined;
    if (hint !== undefined) replay(world, member, hint);
    return hint === undefined;
  }

  #mustDeliver({ kind, target }: Hint): boolean {
    return (
      kind !== 'uncounted' && !this.#without.includes(target) && this.#world.bug !== 'barrier-before-hints'
    );
  }

  #sync({ map, stepAt }: Attempt, node: Node): boolean {
    if (!map.present.includes(node)) return true;
    const peers = map.present.filter(
      (peer) =>
        peer !== node && !this.#without.includes(peer) && (node.store.synced.get(peer) ?? 0) <= stepAt,
    );
    if (peers.length > 0) exchange(this.#world, node, this.#world.random.pick(peers));
    return peers.length === 0 && !node.store.isSyncing;
  }

  #succeed({ map, held }: Attempt): void {
    const { check, counts, trace } = this.#world;
    this.isOver = true;
    counts.barriers++;
    trace?.(`the barrier for ${this.#region} succeeds`);
    const replicas = map.phase === 'copy' ? map.other : map.present;
    // Skipping members narrows the promise to writes that a majority still holds.
    const promised = this.#without.length > 0 ? check.acknowledged(true) : ~check.destroyed;
    for (const [node, bits] of held)
      if (node.region === this.#region && replicas.includes(node))
        check.barrier(node, this.#needed & promised, bits);
  }
}
