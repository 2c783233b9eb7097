/**
 * A cluster of real nodes on simulated disks, clocks and networks, which a test controls step by step. Every run is the same.
 *
 * The methods that cause or end a fault accept node IDs and region names, and resolve once the cluster has settled. To act before the
 * other nodes notice a fault, use `separate` or the methods of `SimulatedNode`.
 */

import { expect, onTestFinished } from 'vitest';
import { ChangeStep } from '../../../../src/gen/kindred/v1/cluster.ts';
import type { DeleteResponse, PutResponse } from '../../../../src/gen/kindred/v1/kv.ts';
import { NodeState } from '../../../../src/gen/kindred/v1/topology.ts';
import { CacheObserver } from '../../world/cache-observer.ts';
import { DiskObserver } from '../../world/disk-observer.ts';
import { IndexObserver } from '../../world/index-observer.ts';
import { clusterId, defaultPorts } from '../../world/node-config.ts';
import { type NodeProgram, thisRelease } from '../../world/node-program.ts';
import { SimulatedNetwork } from '../../world/simulated-network.ts';
import { calmNetwork, TestWorld } from '../../world/test-world.ts';
import { type HeldCalls, type PeerCall, PeerTraffic } from './peer-traffic.ts';
import { keyOf, valuesOf } from './requests.ts';
import type { Settings } from './settings.ts';
import { SimulatedNode } from './simulated-node.ts';
import { Timeline } from './timeline.ts';

export interface ClusterOptions {
  /** The number of nodes, which are named `n1`, `n2` and so on. Defaults to 3. */
  readonly nodes?: number;
  /** The number of nodes in each region. They are named after their region, as in `eu1`. */
  readonly regions?: Readonly<Record<string, number>>;
  /** The round-trip time between regions. Defaults to 0. */
  readonly roundTripMs?: number;
  readonly replication?: number;
  readonly buckets?: readonly Settings[];
  /** Replaces sections of every node's configuration file. */
  readonly settings?: Settings;
  readonly program?: NodeProgram;
}

type Request<Method extends 'put' | 'get' | 'delete'> = Parameters<SimulatedNode['keyValue'][Method]>[0];
type Change = Parameters<SimulatedNode['admin']['planChange']>[0];

export const partitions = 8;

export class SimulatedCluster {
  /** All machines, including those that are down or have left the cluster. */
  readonly nodes: SimulatedNode[] = [];
  readonly traffic: PeerTraffic = new PeerTraffic();
  /** The release that a node runs after its next start. */
  program: NodeProgram;
  /** The seed determines the latencies and the order of events. A scenario must pass with any seed. */
  readonly #world = new TestWorld(Number(process.env['SCENARIO_SEED'] ?? 1));
  readonly #time = new Timeline(this.#world.scheduler);
  readonly #bugs: string[] = [];
  readonly #observer = new DiskObserver(this.#world.scheduler, (id, problem) => this.#onBug(id, problem));
  readonly #caches = new CacheObserver(this.#world.scheduler);
  readonly #indexes = new IndexObserver(this.#world.scheduler);
  readonly #network: SimulatedNetwork;
  readonly #file: Settings;
  readonly #cutLinks = new Set<string>();

  /** Creates the machines without starting them. The current test fails if a node reports an internal error or has a wrong cache or index. */
  constructor(options: ClusterOptions = {}) {
    const { nodes = 3, regions, roundTripMs = 0, replication, buckets, settings } = options;
    const ids = Object.entries(regions ?? { n: nodes }).flatMap(([prefix, count]) =>
      Array.from({ length: count }, (_, index) => `${prefix}${index + 1}`),
    );
    const ofNodes = Object.fromEntries(ids.map((id) => [id, regionOf(id)]));
    this.program = options.program ?? thisRelease;
    this.#network = new SimulatedNetwork(this.#world, calmNetwork, { ofNodes, delayMs: roundTripMs / 2 });
    this.#file = {
      cluster: { id: clusterId, partitions, replication },
      members: ids.map((id) => ({ id, host: id, region: regions && regionOf(id) })),
      initial_cluster_state: 'new',
      buckets,
      timeouts: { request_ms: 5_000, request_ms_max: 5_000, drain_ms: 2_000 },
      anti_entropy: { interval_ms: 2_000 },
      ...settings,
    };
    for (const id of ids) this.addMachine(id);
    onTestFinished(() => {
      this.#time.end();
      expect(this.#bugs).toEqual([]);
      expect([...this.#caches.violations, ...this.#indexes.violations]).toEqual([]);
    });
  }

  static async start(options?: ClusterOptions): Promise<SimulatedCluster> {
    const cluster = new SimulatedCluster(options);
    await cluster.start(...cluster.ids);
    return cluster;
  }

  get ids(): string[] {
    return this.nodes.map(({ id }) => id);
  }

  get running(): SimulatedNode[] {
    return this.nodes.filter(({ process }) => process.isRunning);
  }

  /** The first node that is running. */
  get anyNode(): SimulatedNode {
    return this.running[0] as SimulatedNode;
  }

  node(id: string): SimulatedNode {
    return this.select(id)[0] as SimulatedNode;
  }

  /** Returns the nodes that have these IDs or are in these regions. */
  select(...names: readonly string[]): SimulatedNode[] {
    return names.flatMap((name) => {
      const nodes = this.nodes.filter(({ id }) => id === name || regionOf(id) === name);
      if (nodes.length === 0) throw new Error(`${name} is neither a node nor a region`);
      return nodes;
    });
  }

  // ---- data ----

  /** Writes through the node `via`. A key outside the default bucket is written as `bucket:key`. */
  put(via: string, key: string, value: string, more?: Request<'put'>): Promise<PutResponse> {
    return this.node(via).keyValue.put({ key: keyOf(key), value: { data: Buffer.from(value) }, ...more });
  }

  /** Returns the sorted values of all siblings. */
  async get(via: string, key: string, more?: Request<'get'>): Promise<string[]> {
    return valuesOf(await this.node(via).keyValue.get({ key: keyOf(key), ...more }));
  }

  delete(via: string, key: string, more?: Request<'delete'>): Promise<DeleteResponse> {
    return this.node(via).keyValue.delete({ key: keyOf(key), ...more });
  }

  /** Returns the sorted IDs of the key's primary replicas. */
  async replicas(key: string): Promise<string[]> {
    const { replicas } = await this.anyNode.topology.locate({ key: keyOf(key) });
    return replicas.flatMap(({ nodeId, home }) => (home ? nodeId : [])).sort();
  }

  /** Returns the nodes whose disks have a record of the key, which may be a tombstone. */
  holders(key: string, region?: string): string[] {
    const nodes = region === undefined ? this.nodes : this.select(region);
    return nodes.flatMap((node) => (node.stored(key) === undefined ? [] : node.id));
  }

  /** Returns the keys whose replicas don't all have the same record on disk. */
  async divergent(keys: readonly string[]): Promise<string[]> {
    const divergent: string[] = [];
    for (const key of keys) {
      const records = this.select(...(await this.replicas(key))).map((node) => node.stored(key)?.join());
      if (records.some((record) => record === undefined || record !== records[0])) divergent.push(key);
    }
    return divergent;
  }

  /** Waits until the replicas of these keys are identical. */
  inSync(...keys: readonly string[]): Promise<void> {
    return this.eventually(async () => expect(await this.divergent(keys), 'divergent keys').toEqual([]));
  }

  // ---- faults ----

  kill(...names: readonly string[]): Promise<void> {
    for (const node of this.select(...names)) node.kill();
    return this.settled();
  }

  powerOff(...names: readonly string[]): Promise<void> {
    for (const node of this.select(...names)) node.kill('power');
    return this.settled();
  }

  /** Shuts the nodes down gracefully. */
  async stop(...names: readonly string[]): Promise<void> {
    const nodes = this.select(...names);
    for (const node of nodes) node.stop();
    await this.until(() => nodes.every(({ process }) => !process.isRunning));
    await this.settled();
  }

  start(...names: readonly string[]): Promise<void> {
    for (const node of this.select(...names)) node.start();
    return this.settled();
  }

  async restart(...names: readonly string[]): Promise<void> {
    await this.stop(...names);
    await this.start(...names);
  }

  /** Kills the nodes and erases their disks. */
  async wipe(...names: readonly string[]): Promise<void> {
    await this.kill(...names);
    for (const { disk } of this.select(...names)) disk.wipe();
  }

  /** Silently drops all traffic between these nodes and the others. Clients still reach both sides. */
  cut(...names: readonly string[]): Promise<void> {
    const side = this.select(...names).map(({ id }) => id);
    const others = this.ids.filter((id) => !side.includes(id));
    this.separate(side, others);
    return this.settled();
  }

  /** Cuts only the links between two groups, and doesn't wait. */
  separate(side: readonly string[], otherSide: readonly string[]): void {
    for (const { id: a } of this.select(...side)) {
      for (const { id: b } of this.select(...otherSide)) {
        this.#network.block(a, b, true);
        this.#network.block(b, a, true);
        this.#cutLinks.add(`${a} ${b}`).add(`${b} ${a}`);
      }
    }
  }

  /** Delays everything that a node sends to the other nodes. */
  slowDown(name: string, delayMs: number): void {
    for (const to of this.ids) if (to !== name) this.#network.slow(name, to, delayMs * 1_000);
  }

  heal(): Promise<void> {
    this.reconnect();
    return this.settled();
  }

  /** Restores all links, and doesn't wait. */
  reconnect(): void {
    this.#cutLinks.clear();
    this.#network.heal();
  }

  /** Delays the matching calls between nodes, while other calls overtake them. */
  hold(matches: (call: PeerCall) => boolean): HeldCalls {
    return this.traffic.hold(matches);
  }

  // ---- membership ----

  /** Adds a machine without starting it. Every third machine uses the B-tree engine, which syncs every commit. */
  addMachine(id: string, settings: Settings = {}): SimulatedNode {
    const number = this.nodes.length + 1;
    const storage = { engine: number % 3 === 0 ? 'btree' : 'lsm', path: `/simulated/${id}` };
    const node: SimulatedNode = new SimulatedNode(
      {
        world: this.#world,
        time: this.#time,
        network: this.#network,
        observe: (network) => this.traffic.intercept(id, network),
        onBug: (_, problem) => this.#onBug(id, problem),
        onQuarantine: () => {
          if (!node.wasRolledBack) this.#onBug(id, 'quarantined a disk that was never rolled back');
        },
      },
      { id, number, file: { node: id, storage, ...this.#file, ...settings }, programOf: () => this.program },
    );
    this.#observer.watch(id, node.disk);
    this.#caches.watch(node.process);
    this.#indexes.watch(id, node.disk);
    this.nodes.push(node);
    return node;
  }

  /** Plans and applies a membership change, and waits for it to finish. First starts a machine for each new node in the change. */
  async change(via: string, change: Change): Promise<void> {
    const { admin } = this.node(via);
    const join = [{ host: via, peer_port: defaultPorts.peerPort }];
    for (const id of [...(change.add ?? []), ...(change.replace ?? []).map(({ newId = '' }) => newId)]) {
      this.addMachine(id, { join, members: [{ id, host: id }] }).start();
      await this.until(async () =>
        (await admin.getClusterStatus({})).status?.members.some((each) => each.id === id),
      );
    }
    const { plan } = await admin.planChange(change);
    await admin.applyChange({ planId: plan?.id ?? '' });
    await this.changeFinished();
  }

  async changeFinished(): Promise<void> {
    await this.eventually(async () => {
      for (const node of this.running) {
        const { status } = await node.admin.getClusterStatus({});
        if (status?.change?.step !== ChangeStep.CHANGE_STEP_UNSPECIFIED)
          throw new Error(`the change is waiting for ${status?.waitsFor.join('; ')}`);
      }
    });
    await this.settled();
  }

  // ---- time ----

  get nowMs(): number {
    return this.#time.nowMs;
  }

  advance(durationMs: number): Promise<void> {
    return this.#time.advance(durationMs);
  }

  /** Advances time until `attempt` no longer throws, and returns its result. */
  eventually<Result>(attempt: () => Result | Promise<Result>): Promise<Result> {
    return this.#time.eventually(attempt);
  }

  until(condition: () => boolean | undefined | Promise<boolean | undefined>): Promise<void> {
    const failure = new Error(`this never became true: ${condition}`);
    return this.eventually(async () => {
      if (!(await condition())) throw failure;
    });
  }

  /** Advances time until a promise from a node's internals settles. Client calls do this automatically. */
  wait<Result>(work: Promise<Result>): Promise<Result> {
    return this.#time.wait(work);
  }

  /** Runs `step` every `pauseMs` until `work` has finished. */
  async during(work: Promise<unknown>, pauseMs: number, step: () => Promise<void>): Promise<void> {
    const finished = work.then(() => true);
    do await step();
    while (!(await Promise.race([finished, this.advance(pauseMs)])));
  }

  /**
   * Waits until every running node knows which members it can reach. The nodes that reach all members must also be ready, and have the
   * same cluster map.
   */
  settled(): Promise<void> {
    return this.eventually(async () => {
      const mapVersions = new Set<number>();
      for (const node of this.running) {
        if (!(await this.#checkView(node))) continue;
        const { unreadyReason, config } = node.server;
        const { mapVersion } = node.process;
        if (unreadyReason !== undefined) throw new Error(`${node.id} is not ready: ${unreadyReason}`);
        if (
          mapVersion === 1 &&
          config.buckets.some(({ conflictPolicy }) => conflictPolicy === 'linearizable')
        )
          throw new Error(`the map of ${node.id} lists no voting stores`);
        mapVersions.add(mapVersion);
      }
      if (mapVersions.size > 1) throw new Error(`the nodes have map versions ${[...mapVersions].join(', ')}`);
    });
  }

  /** Throws if the node's view of a member is out of date. Returns true if it reaches all members. */
  async #checkView({ id, topology }: SimulatedNode): Promise<boolean> {
    const members = (await topology.getTopology({})).topology?.nodes ?? [];
    for (const { id: peer, state } of members) {
      const isReachable = this.node(peer).process.isRunning && !this.#cutLinks.has(`${id} ${peer}`);
      if (state === NodeState.NODE_STATE_SUSPECT || isReachable !== (state === NodeState.NODE_STATE_UP))
        throw new Error(`${id} has not noticed that ${peer} is ${isReachable ? 'up' : 'unreachable'}`);
    }
    return members.every(({ state }) => state === NodeState.NODE_STATE_UP);
  }

  #onBug(id: string, problem: string): void {
    // A scenario may provoke a rejected join, and then finds it in the node's `process.failures`.
    if (!problem.startsWith('could not start: JoinError')) this.#bugs.push(`${id}: ${problem}`);
  }
}

export function regionOf(id: string): string {
  return id.replace(/\d+$/, '');
}
