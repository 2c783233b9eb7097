/**
 * The profile `foundings`, and its checker `one-cluster`. It drives machines of its own instead of a workload, because the other
 * checkers assume that all nodes belong to one cluster. Consecutive seeds run the stories in rotation.
 */

import { quorumOf } from '../../src/core/consistency-level.ts';
import { previousRelease, releaseCommits } from '../../tools/releases.ts';
import { isExempt } from '../checkers/exemptions.ts';
import type { SeededRandom } from '../support/fakes/seeded-random.ts';
import type { SeedPlan } from './plan/seed-plan.ts';
import { at, keyOf, valuesOf } from './scenarios/harness/requests.ts';
import { SimulatedNode } from './scenarios/harness/simulated-node.ts';
import { Timeline } from './scenarios/harness/timeline.ts';
import { LivenessFailure } from './virtual-time.ts';
import { clusterId } from './world/node-config.ts';
import { type NodeProgram, releasedProgram, thisRelease } from './world/node-program.ts';
import { SimulatedNetwork } from './world/simulated-network.ts';
import type { World } from './world/world.ts';

type Nodes = readonly SimulatedNode[];

export interface FoundingPrograms {
  /** The last release whose clusters have no UID. It never runs alongside this one. */
  readonly withoutUids: NodeProgram;
  readonly previous: NodeProgram;
}

/** Rejects if the Git history lacks a release. */
export async function foundingPrograms(): Promise<FoundingPrograms> {
  return {
    withoutUids: await releasedProgram(releaseCommits['0.6.0']),
    previous: await releasedProgram(releaseCommits[previousRelease]),
  };
}

export class Foundings {
  readonly #seed: number;
  readonly #random: SeededRandom;
  readonly #time: Timeline;
  readonly #network: SimulatedNetwork;
  readonly #violate: (checker: string, message: string) => void;
  /** In random order. */
  readonly #nodes: Nodes;
  readonly #programs: FoundingPrograms;
  /** The program for each node's next start. It defaults to this release. */
  readonly #installed = new Map<SimulatedNode, NodeProgram>();
  /** What the nodes must agree on. `uid` is the first one that any of them has shown. */
  #cluster: {
    readonly nodes: Nodes;
    readonly buckets: string[];
    readonly isUpgraded: boolean;
    uid?: string | undefined;
  };

  constructor(
    world: World,
    plan: SeedPlan,
    programs: FoundingPrograms,
    violate: (checker: string, message: string) => void,
  ) {
    this.#seed = plan.seed;
    this.#programs = programs;
    this.#random = world.randomFor('foundings');
    this.#time = new Timeline(world.scheduler);
    this.#network = new SimulatedNetwork(world, plan.network);
    this.#violate = violate;
    const shared = {
      cluster: { id: clusterId, partitions: plan.partitions, replication: plan.nodes.length },
      members: plan.nodes.map((id) => ({ id, host: id })),
      buckets: [{ name: 'default', replication: plan.nodes.length }],
      peers: { frame_bytes_max: 64 * 1024 * 1024 },
      anti_entropy: { interval_ms: 2_000 },
    };
    const nodes: SimulatedNode[] = [];
    for (const [index, id] of plan.nodes.entries()) {
      const node: SimulatedNode = new SimulatedNode(
        {
          world,
          time: this.#time,
          network: this.#network,
          observe: (network) => network,
          onBug: (_, problem) => violate('defect', `${id}: ${problem}`),
          onQuarantine: () => violate('defect', `${id} quarantined its data`),
          onServing: () => this.#check(node),
        },
        {
          id,
          number: index + 1,
          file: { ...shared, node: id, storage: { path: `/simulated/${id}` } },
          programOf: () => this.#installed.get(node) ?? thisRelease,
        },
      );
      nodes.splice(this.#random.below(index + 1), 0, node);
    }
    this.#nodes = nodes;
    this.#cluster = { nodes, buckets: [], isUpgraded: false };
  }

  async run(): Promise<void> {
    const stories = [this.#race, this.#wipe, this.#rebuild, this.#upgrade];
    void this.#keepInitializing();
    try {
      await stories[this.#seed % stories.length]?.call(this);
      for (const node of this.#cluster.nodes) {
        await this.#until(`${node.id} has a UID`, () => uidOf(node) !== undefined);
        this.#check(node);
        const read = await this.#retry('a read succeeds', () => node.keyValue.get({ key: keyOf('key') }));
        if (valuesOf(read).some((value) => value !== 'own') || valuesOf(read).length === 0)
          this.#violate('one-cluster', `${node.id} reads [${valuesOf(read)}] instead of its cluster's value`);
      }
    } finally {
      this.#time.end();
    }
  }

  /** An operator's script runs `kindred cluster init` against any node at any time, whatever has happened to the cluster. */
  async #keepInitializing(): Promise<void> {
    for (;;) {
      await this.#time.advance(this.#random.between(100, 1_500));
      const asked = this.#nodes.filter(
        ({ process }) => process.program === thisRelease && this.#random.percent(50),
      );
      // Most requests are rejected, and the stories check what comes of the others.
      void Promise.allSettled(asked.map((node) => node.init()));
    }
  }

  /** Several nodes try to found the cluster at once. If they need no operator, a member may arrive only after the first write. */
  async #race(): Promise<void> {
    const isAutomatic = this.#random.percent(50);
    if (isAutomatic) foundAutomatically(this.#nodes);
    const present = this.#nodes.slice(isAutomatic ? this.#random.below(2) : 0);
    await this.#startRoughly(present);
    await this.#put('own', 'quorum');
    await this.#start(this.#nodes);
  }

  /** Nodes lose their disks. If they may found a cluster automatically, a majority does so only while a survivor stays up. */
  async #wipe(): Promise<void> {
    await this.#found(false, 'own');
    const guard = this.#random.pick(['minority', 'survivor', 'default', 'default']);
    const majority = quorumOf(this.#nodes.length);
    const wiped = this.#nodes.slice(0, guard === 'minority' ? this.#nodes.length - majority : majority);
    for (const node of guard === 'survivor' ? wiped : this.#nodes) node.kill('power');
    if (guard !== 'default') foundAutomatically(wiped);
    for (const node of wiped) {
      node.disk.wipe();
      node.start();
    }
    await this.#time.advance(this.#random.between(3_000, 10_000));
    await this.#start(this.#nodes);
  }

  /** A majority rebuilds a lost cluster. The rest then returns with its old disks and a newer map. */
  async #rebuild(): Promise<void> {
    await this.#found(this.#random.percent(50), 'foreign');
    for (const node of this.#nodes) node.kill();
    const nodes = this.#nodes.slice(0, quorumOf(this.#nodes.length));
    for (const { disk } of nodes) disk.wipe();
    foundAutomatically(nodes);
    for (const node of this.#nodes) {
      const isBehind = this.#cluster.isUpgraded && !nodes.includes(node) && this.#random.percent(50);
      this.#install(node, isBehind ? this.#programs.previous : thisRelease, true);
    }
    this.#cluster = { nodes, buckets: [], isUpgraded: false };
    await this.#start(nodes);
    await this.#put('own', 'quorum');
    for (const node of nodes) if (this.#random.percent(50)) node.kill();
    for (const node of this.#nodes.toReversed()) {
      node.start();
      await this.#time.advance(this.#random.between(0, 2_000));
    }
    await this.#time.advance(4_000);
  }

  /** A cluster without a UID is upgraded with all nodes stopped, or through the previous release. One node may lose its disk. */
  async #upgrade(): Promise<void> {
    await this.#found(true, 'own');
    const wiped = this.#random.pick([...this.#nodes, undefined]);
    if (this.#random.percent(50)) {
      for (const node of this.#nodes) {
        node.kill();
        this.#install(node, thisRelease, true);
      }
      wiped?.disk.wipe();
    } else {
      const { previous } = this.#programs;
      for (const node of this.#nodes) await this.#restartWith(node, previous);
      // A node must have heard of every member's new release.
      await this.#time.advance(3_000);
      const rolledBack = this.#random.pick(this.#nodes.slice(1));
      for (const node of this.#nodes.toReversed()) {
        await this.#restartWith(node, thisRelease, node === wiped);
        if (node !== rolledBack) continue;
        for (const program of [previous, thisRelease]) {
          await this.#time.advance(this.#random.between(0, 2_000));
          await this.#restartWith(node, program);
        }
      }
    }
    await this.#startRoughly(this.#nodes);
  }

  async #restartWith(node: SimulatedNode, program: NodeProgram, isWiped = false): Promise<void> {
    this.#check(node);
    node.kill();
    if (isWiped) node.disk.wipe();
    this.#install(node, program);
    await this.#start([node]);
  }

  /** With `isOffline`, the operator declares that all nodes were stopped for the upgrade. Only this release has that setting. */
  #install(node: SimulatedNode, program: NodeProgram, isOffline = false): void {
    this.#installed.set(node, program);
    const offline = isOffline && program === thisRelease && { offline_upgrade: true };
    node.configure({ storage: { path: `/simulated/${node.id}`, ...offline } });
  }

  async #found(isUpgraded: boolean, value: string): Promise<void> {
    for (const node of isUpgraded ? this.#nodes : []) this.#install(node, this.#programs.withoutUids);
    this.#cluster = { nodes: this.#nodes, buckets: [], isUpgraded };
    await this.#start(this.#nodes);
    await this.#put(value, 'all');
    if (this.#random.percent(25)) return;
    await this.#retry('a bucket is created', () =>
      this.#random.pick(this.#nodes).admin.createBucket({ name: 'added' }),
    );
    this.#cluster.buckets.push('added');
  }

  /** Starts the nodes with links cut, and kills some of them just as they store a vote or the result. */
  async #startRoughly(nodes: Nodes): Promise<void> {
    const random = this.#random;
    for (const { id: from } of nodes)
      for (const { id: to } of nodes)
        if (from < to && random.percent(30)) {
          this.#network.block(from, to, true);
          this.#network.block(to, from, true);
        }
    const endMs = this.#time.nowMs + random.between(1_000, 9_000);
    const disturb = async (node: SimulatedNode): Promise<void> => {
      let before = '';
      while (this.#time.nowMs < endMs) {
        node.start();
        await this.#time.advance(uidOf(node) === undefined ? 2 : 200);
        const stored = ['votes', 'record']
          .map((name) => node.disk.entryNow(Buffer.from(`\0founding-${name}`))?.length)
          .join('');
        if (stored !== before && random.percent(25)) {
          this.#check(node);
          node.kill(random.pick(['process', 'power'] as const));
          await this.#time.advance(random.pick([1, 100, 4_000]));
        }
        before = stored;
      }
    };
    await Promise.all(nodes.map(disturb));
    this.#network.heal();
    await this.#start(nodes);
  }

  async #start(nodes: Nodes): Promise<void> {
    for (const node of nodes) node.start();
    for (const { id, process } of nodes) await this.#until(`${id} serves`, () => process.node !== undefined);
  }

  async #put(value: string, level: 'quorum' | 'all'): Promise<void> {
    const request = { key: keyOf('key'), value: { data: Buffer.from(value) }, ...at(level) };
    await this.#retry('a write succeeds', () => this.#random.pick(this.#cluster.nodes).keyValue.put(request));
  }

  #check(node: SimulatedNode): void {
    const { parts } = node.process;
    const cluster = this.#cluster;
    if (parts === undefined || !cluster.nodes.includes(node)) return;
    const uid = uidOf(node);
    cluster.uid ??= uid;
    if (uid === undefined ? !isExempt('cluster-without-uid', cluster.isUpgraded) : uid !== cluster.uid)
      this.#violate(
        'one-cluster',
        `${node.id} serves with the UID ${uid}, but its cluster has ${cluster.uid}`,
      );
    const buckets = [...parts.layout.buckets.keys()].filter((name) => name !== 'default');
    if (buckets.join() !== cluster.buckets.join())
      this.#violate(
        'one-cluster',
        `${node.id} serves the buckets [${buckets}], but its cluster has [${cluster.buckets}]`,
      );
  }

  #until(what: string, condition: () => boolean): Promise<void> {
    const failure = new Error('it never happened');
    return this.#retry(what, () => (condition() ? Promise.resolve() : Promise.reject(failure)));
  }

  #retry<Result>(what: string, attempt: () => Promise<Result>): Promise<Result> {
    return this.#time.eventually(attempt).catch((error: Error) => {
      throw new LivenessFailure(`expected that ${what}: ${error.message}`);
    });
  }
}

function foundAutomatically(nodes: Nodes): void {
  for (const node of nodes) node.configure({ initial_cluster_state: 'new' });
}

function uidOf({ process }: SimulatedNode): string | undefined {
  return process.parts?.store.identity.foundingRecord?.clusterUid;
}
