/** Puts and deletes: forwarding, relays, sloppy quorums, and writes that only hints hold. */

import { groupBeyond } from '../../../src/coordinator/core/regional-handoff.ts';
import { planRoutes, type RegionRoute } from '../../../src/coordinator/core/relay-core.ts';
import { localSetOf, type ResponseGroup } from '../../../src/core/consistency-level.ts';
import type { NodeId } from '../../../src/core/identity.ts';
import type { HeldRecord } from '../growing/held-record.ts';
import { type Level, type Request, writesOf } from './check.ts';
import { keepHint, neighborsOf, replicate } from './hints.ts';
import { groupsOf, isMet } from './levels.ts';
import { type ClusterMap, idsOf, type Node } from './state.ts';
import type { World } from './world.ts';

export interface WriteIntent {
  readonly entry: Node;
  readonly level: Level;
  readonly bit: number;
  /** A delete supersedes everything that its coordinator holds. A put supersedes nothing. */
  readonly isDelete: boolean;
  readonly isSloppy: boolean;
}

export function write(world: World, intent: WriteIntent): void {
  const { entry, level, isSloppy } = intent;
  const { map } = entry;
  const request = world.check.start(level, entry, isSloppy || level === 'local-one' ? 'durable' : 'quorum');
  const replicas = map.owners.coordinatingReplicas;
  const candidates = level.startsWith('local')
    ? localSetOf(replicas, entry.region, world.regionOf)
    : replicas;
  const coordinator = world.node(world.random.pick(candidates));
  world.trace?.(
    `${entry.id} sends ${writesOf(intent.bit)} at ${level}${isSloppy ? ' (sloppy)' : ''} to ${coordinator.id}`,
  );
  world.send(entry, coordinator, () => {
    if (world.serves(coordinator, map) && !coordinator.store.isCorrupt)
      new ReplicatedWrite(world, coordinator, request, intent).start();
  });
}

/** A put at ANY that reaches no replica, so the node that received it stores a hint for each replica in its region. */
export function writeHintsOnly(world: World, entry: Node, bit: number): void {
  const { map, region } = entry;
  const isAnywhere = world.bug === 'hint-outside-residency';
  const groups = groupsOf(world, map, 'local-one', region);
  if (!isAnywhere && groupBeyond(groups, region, world.regionOf) !== undefined) return;
  const targets = map.owners.replicas.map(world.node).filter((node) => isAnywhere || node.region === region);
  if (targets.includes(entry)) return;
  world.trace?.(`${entry.id} keeps ${writesOf(bit)} only in hints`);
  const request = world.check.start('local-one', entry, 'durable');
  const kept = targets.filter((target) =>
    keepHint(world, entry, target, { seen: bit, live: bit }, 'only-copy'),
  );
  if (kept.length > 0) world.check.end(request, 'write', bit);
}

class ReplicatedWrite {
  readonly #world: World;
  readonly #self: Node;
  readonly #map: ClusterMap;
  readonly #request: Request;
  readonly #intent: WriteIntent;
  readonly #groups: readonly ResponseGroup[];
  readonly #record: HeldRecord;
  readonly #acknowledged = new Set<NodeId>();

  constructor(world: World, self: Node, request: Request, intent: WriteIntent) {
    this.#world = world;
    this.#self = self;
    this.#map = self.map;
    this.#request = request;
    this.#intent = intent;
    const region = world.bug === 'forward-drops-region' ? self.region : request.region;
    this.#groups = groupsOf(world, self.map, intent.level, region);
    const { seen, live } = self.store.record;
    this.#record = { seen: seen | intent.bit, live: intent.isDelete ? 0 : live | intent.bit };
  }

  start(): void {
    const [world, self] = [this.#world, this.#self];
    const { random } = world;
    world.merge(self, this.#record, this.#intent.isDelete ? 'delete' : 'put');
    for (const node of neighborsOf(world, self)) this.#sendDirectly(node);
    const key = { ...this.#map.owners, partition: random.below(6), region: self.region };
    for (const route of planRoutes(key, this.#groups, world.regionOf, () => random.percent(90))) {
      this.#sendToRelay(route);
      if (route.wanted === 0 || !random.percent(40)) continue;
      // The relay seems slow, so the coordinator hedges.
      world.later(self, () => {
        for (const id of route.replicas) this.#sendDirectly(world.node(id));
      });
    }
    this.#count([self.id]);
  }

  #count(nodes: readonly NodeId[]): void {
    for (const node of nodes) this.#acknowledged.add(node);
    if (isMet(this.#world, this.#map, this.#groups, (node) => this.#acknowledged.has(node)))
      this.#world.check.end(this.#request, 'write', this.#intent.bit);
  }

  #sendDirectly(node: Node): void {
    replicate(this.#world, this.#self, node, this.#map, this.#record, () => this.#count([node.id]));
    if (this.#intent.isSloppy && this.#map.owners.replicas.includes(node.id)) this.#sendToFallback(node);
  }

  #sendToFallback(target: Node): void {
    const [world, self, map] = [this.#world, this.#self, this.#map];
    const fallback = world.nodes.find(
      ({ id, region }) => region === target.region && !map.owners.replicas.includes(id),
    );
    if (fallback === undefined) return;
    world.send(self, fallback, () => {
      if (world.serves(fallback, map) && keepHint(world, fallback, target, this.#record, 'counted'))
        world.send(fallback, self, () => this.#count([target.id]));
    });
  }

  #sendToRelay(route: RegionRoute): void {
    const [world, self] = [this.#world, this.#self];
    const relay = world.node(route.relay);
    const fail = (): void => {
      const [target] = route.replicas;
      if (target !== undefined) keepHint(world, self, world.node(target), this.#record, 'uncounted');
    };
    const arrive = (): void => {
      if (world.serves(relay, this.#map) && !relay.store.isCorrupt) this.#relay(relay, route);
      else world.later(self, fail);
    };
    world.send(self, relay, arrive, fail);
  }

  /** Runs on the relay. */
  #relay(relay: Node, { wanted }: RegionRoute): void {
    const world = this.#world;
    world.merge(relay, this.#record, 'relay');
    const neighbors = neighborsOf(world, relay);
    const copies: Node[] = [];
    const stored = (node: Node): void => {
      if (copies.push(node) !== Math.max(1, wanted)) return;
      const named = idsOf(world.bug === 'relay-answers-for-all' ? [relay, ...neighbors] : copies);
      world.send(relay, this.#self, () => this.#count(named));
    };
    stored(relay);
    const merged = relay.store.record;
    world.later(relay, () => {
      const map = world.bug === 'relay-uses-own-map' ? relay.map : this.#map;
      for (const node of neighbors) replicate(world, relay, node, map, merged, () => stored(node));
    });
  }
}
