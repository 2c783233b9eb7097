/** The state of one run: one key, twelve nodes in three regions, the cluster maps and the messages in flight. */

import { nodeId } from '../../../src/core/identity.ts';
import { SeededRandom } from '../../support/fakes/seeded-random.ts';
import { type HeldRecord, mergeHeld, nothingHeld } from '../growing/held-record.ts';
import { Guarantees, regions, writesOf } from './check.ts';
import type { RegionsBug } from './regions-bugs.ts';
import { type ClusterMap, type Counts, emptyStore, idsOf, type Node, noCounts, type Trace } from './state.ts';

export class World {
  readonly random: SeededRandom;
  readonly bug: RegionsBug | undefined;
  readonly trace: Trace | undefined;
  readonly nodes: readonly Node[];
  readonly check: Guarantees = new Guarantees(this);
  readonly counts: Counts = noCounts();
  now = 1;
  newestMap: ClusterMap;
  messages: (() => void)[] = [];
  /** Messages that take long enough for a membership change to overtake them. */
  stalled: (() => void)[] = [];
  /** The region that no message enters or leaves. */
  cutOff: string | undefined;
  readonly #byId: ReadonlyMap<string, Node>;
  readonly #lossPercent: number;
  readonly #wanLossPercent: number;

  constructor(seed: number, bug: RegionsBug | undefined, trace: Trace | undefined) {
    this.random = new SeededRandom(seed);
    this.bug = bug;
    this.trace = trace && ((line) => trace(`${this.now}: ${line}`));
    this.#lossPercent = this.random.pick([5, 20]);
    this.#wanLossPercent = this.random.pick([5, 30, 60]);
    const map = mapOf(0, 'stable', [], []);
    this.newestMap = map;
    this.nodes = regions.flatMap((region) =>
      [1, 2, 3, 4].map((at) => ({
        id: nodeId(region + at),
        region,
        map,
        store: emptyStore(0, false),
        isLost: false,
      })),
    );
    this.#byId = new Map(this.nodes.map((node) => [node.id, node]));
    this.publish('stable', this.randomReplicas());
    for (const node of this.nodes) node.map = this.newestMap;
  }

  readonly node = (id: string): Node => this.#byId.get(id) as Node;
  readonly regionOf = (id: string): string => this.node(id).region;

  /** Places zero to three copies in each region, and at least one in total. */
  randomReplicas(): readonly Node[] {
    const replicas = regions.flatMap((region) => {
      const left = this.nodes.filter((node) => node.region === region);
      const copies = this.random.pick([0, 0, 1, 2, 3, 3]);
      return Array.from({ length: copies }, () => left.splice(this.random.below(left.length), 1)).flat();
    });
    return replicas.length > 0 ? replicas : this.randomReplicas();
  }

  publish(phase: ClusterMap['phase'], present: readonly Node[], other: readonly Node[] = []): void {
    this.newestMap = mapOf(this.newestMap.version + 1, phase, present, other);
    this.trace?.(`map ${this.newestMap.version} (${phase}): [${idsOf(present)}] [${idsOf(other)}]`);
  }

  /** Adopts `map` if it is newer. Returns false if the node has a later map, in which case it rejects the call. */
  serves(node: Node, map: ClusterMap): boolean {
    if (node.map.version < map.version) {
      if (node.map.present !== map.present) node.store.proofs.clear();
      node.store.synced.clear();
      node.map = map;
    }
    return node.map === map;
  }

  /** Whether no membership change is in progress and every node knows it. */
  get isStable(): boolean {
    return this.newestMap.phase === 'stable' && this.nodes.every(({ map }) => map === this.newestMap);
  }

  /** Decides whether one message gets through. */
  reaches(from: Node, to: Node): boolean {
    if (from.isLost || to.isLost) return false;
    if (from.region === to.region) return from === to || !this.random.percent(this.#lossPercent);
    return (
      from.region !== this.cutOff && to.region !== this.cutOff && !this.random.percent(this.#wanLossPercent)
    );
  }

  /** Runs `arrive` at a random later time. If the message is lost, `fail` runs instead, like a timeout. */
  send(from: Node, to: Node, arrive: () => void, fail?: () => void): void {
    if (!this.reaches(from, to)) {
      if (fail !== undefined) this.later(from, fail);
    } else if (from === to) arrive();
    else this.later(to, arrive);
  }

  /** Runs `act` at a random later time, unless the node has lost its store by then. */
  later(node: Node, act: () => void): void {
    const { store } = node;
    (this.random.percent(4) ? this.stalled : this.messages).push(() => {
      if (node.store === store && !node.isLost) act();
    });
  }

  deliver(queue: (() => void)[]): void {
    queue.splice(this.random.below(queue.length), 1)[0]?.();
  }

  /** Merges a record into the node's store, and returns true if that changed the store. */
  merge(node: Node, record: HeldRecord, origin: string): boolean {
    const { store } = node;
    const before = store.record;
    const merged = mergeHeld(before, record);
    if (merged.seen === before.seen && merged.live === before.live) return false;
    store.record = merged;
    store.arrivedAt = this.now;
    for (let bits = merged.seen & ~before.seen; bits !== 0; bits &= bits - 1)
      store.heldSince[31 - Math.clz32(bits & -bits)] = this.now;
    this.trace?.(`${node.id} has ${writesOf(merged.seen)}, live ${writesOf(merged.live)} (${origin})`);
    this.check.stored(node, merged.live & ~before.live);
    return true;
  }

  erase({ store }: Node): void {
    store.record = nothingHeld;
    store.heldSince = [];
  }
}

function mapOf(
  version: number,
  phase: ClusterMap['phase'],
  present: readonly Node[],
  other: readonly Node[],
): ClusterMap {
  const [ids, otherIds] = [idsOf(present), idsOf(other)];
  const added = otherIds.filter((id) => !ids.includes(id));
  const owners = {
    replicas: phase === 'joint' ? [...ids, ...added] : ids,
    groups: phase === 'joint' ? [ids, otherIds] : [ids],
    coordinatingReplicas: ids,
    learners: phase === 'copy' ? added : [],
  };
  return { version, phase, present, other, owners };
}
