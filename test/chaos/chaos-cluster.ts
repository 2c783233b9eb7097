/** A cluster of real nodes, each with its own address and disk, on a network that supports fault injection. */

import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { programVariable } from '../support/clusters/program.ts';
import { type NodeDifference, RealNode, until } from '../support/clusters/real-cluster.ts';
import { workloadBuckets } from '../workload/workload-buckets.ts';
import { type DiskKind, type LoopDisk, loopDisk, plainDisk, type SmallDisk, smallDisk } from './disks.ts';
import type { ChaosNetwork } from './network.ts';
import type { RunDirectory } from './run-directory.ts';

/** Under Vitest, the nodes run the bundle. Otherwise, they start through the launcher, which sets the V8 flags that users get. */
const main = process.env[programVariable] ?? fileURLToPath(new URL('../../bin/kindred.js', import.meta.url));
/** Every node has its own address, so they can all use the same ports. */
export const CHAOS_PORTS = { client: 7400, peer: 7500, http: 7600 } as const;

/** A node can take half a minute to start on a busy machine, and startup time is not under test. */
const startWithinMs = 120_000;

export const CHAOS_CLUSTER_ID = 'chaos';

export interface ChaosClusterOptions {
  readonly nodes: number;
  readonly engine: 'lsm' | 'btree';
  readonly disk: DiskKind;
  /** Additional settings for all nodes, in `--set` syntax, such as `hints.bytes_max=0`. */
  readonly settings?: readonly string[];
  /** Flags and environment variables for all nodes. */
  readonly profile?: Omit<NodeDifference, 'data'>;
  /** The checkout that the nodes run initially. Defaults to this one. */
  readonly checkout?: string;
  /** Configures members and buckets with a file, as most deployments do, instead of flags. */
  readonly withFile?: boolean;
  /** Buckets to create in addition to the standard ones. */
  readonly buckets?: readonly object[];
}

export class ChaosCluster {
  readonly network: ChaosNetwork;
  readonly directory: RunDirectory;
  readonly #options: ChaosClusterOptions;
  readonly #nodes: RealNode[] = [];
  readonly #smallDisks: SmallDisk[] = [];
  readonly #loopDisks: LoopDisk[] = [];

  private constructor(directory: RunDirectory, network: ChaosNetwork, options: ChaosClusterOptions) {
    this.directory = directory;
    this.network = network;
    this.#options = options;
  }

  /** Starts all nodes and waits until they can all reach each other. */
  static async start(
    directory: RunDirectory,
    network: ChaosNetwork,
    options: ChaosClusterOptions,
  ): Promise<ChaosCluster> {
    const cluster = new ChaosCluster(directory, network, options);
    const agreement = agreementOf(directory, network, options);
    for (let node = 0; node < options.nodes; node++) await cluster.#make(agreement, options.checkout);
    for (const node of cluster.nodes.keys()) cluster.start(node);
    for (const node of cluster.nodes) {
      await node.ready(startWithinMs);
      await until(async () => (await node.diagnostics.getNodeStatus({})).alarms.length === 0, startWithinMs);
    }
    return cluster;
  }

  /** All nodes by index, including those that have left. */
  get nodes(): readonly RealNode[] {
    return this.#nodes;
  }

  /** Starts another node from this checkout. The node waits to be added to the cluster. */
  async join(seed: RealNode): Promise<RealNode> {
    const number = this.#nodes.length;
    const own = ['--member', `${idOf(number)}@${this.network.memberHost(number)}`];
    const node = await this.#make([...own, '--join', `${seed.host}:${CHAOS_PORTS.peer}`], undefined);
    this.start(number);
    return node;
  }

  async #make(agreement: readonly string[], checkout: string | undefined): Promise<RealNode> {
    const { network, directory } = this;
    const { engine, disk: kind, settings = [], profile } = this.#options;
    const number = this.#nodes.length;
    const id = idOf(number);
    const disk = await makeDisk(directory, id, kind, { small: this.#smallDisks, loop: this.#loopDisks });
    const host = network.listenHost(number);
    const command = [
      ...network.commandPrefix(number),
      process.execPath,
      main,
      'server',
      '--exit-with-parent',
      ...['--node', id, '--data', disk.data, '--engine', engine, '--cluster-id', CHAOS_CLUSTER_ID],
      ...['--set', `listen.host=${host}`, '--log-format', 'json'],
      ...settings.flatMap((setting) => ['--set', setting]),
      ...(profile?.flags ?? []),
      ...agreement,
    ];
    const node = new RealNode(id, CHAOS_PORTS, disk.data, command, host);
    node.environment = profile?.environment;
    if (checkout !== undefined) node.runsFrom(checkout);
    this.#nodes.push(node);
    return node;
  }

  node(number: number): RealNode {
    return this.nodes[number] as RealNode;
  }

  smallDisk(number: number): SmallDisk {
    return this.#smallDisks[number] as SmallDisk;
  }

  loopDisk(number: number): LoopDisk {
    return this.#loopDisks[number] as LoopDisk;
  }

  /** Starts a node's process with its existing data. */
  start(number: number): void {
    const node = this.node(number);
    node.start();
    this.directory.note(node.pid);
    if (node.pid !== undefined) this.network.started(number, node.pid);
  }

  /** Saves the tail of each node's log to a file. */
  saveLogs(directory: string): void {
    for (const node of this.nodes) writeFileSync(join(directory, `${node.id}.log`), node.log);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.nodes) node.channel.close();
    await Promise.all(this.nodes.map((node) => node.kill('SIGKILL')));
  }
}

/** Returns the flags or configuration file that define the members and buckets. */
function agreementOf(
  directory: RunDirectory,
  network: ChaosNetwork,
  { nodes, withFile = false, buckets: further = [] }: ChaosClusterOptions,
): readonly string[] {
  const buckets = [...workloadBuckets, ...further];
  const numbers = Array.from({ length: nodes }, (_, node) => node);
  if (!withFile) {
    const members = numbers.flatMap((node) => ['--member', `${idOf(node)}@${network.memberHost(node)}`]);
    return ['--set', `buckets=${JSON.stringify(buckets)}`, ...members];
  }
  const members = numbers.map((node) => ({ id: idOf(node), host: network.memberHost(node) }));
  const path = join(directory.path, 'kindred.yaml');
  // JSON is valid YAML.
  writeFileSync(path, JSON.stringify({ members, buckets }));
  return ['--config', path];
}

function idOf(node: number): string {
  return `n${node + 1}`;
}

async function makeDisk(
  directory: RunDirectory,
  id: string,
  kind: DiskKind,
  made: { readonly small: SmallDisk[]; readonly loop: LoopDisk[] },
): Promise<{ readonly data: string }> {
  if (kind === 'plain') return plainDisk(directory, id);
  if (kind === 'small') {
    const disk = await smallDisk(directory, id);
    made.small.push(disk);
    return disk;
  }
  const disk = await loopDisk(directory, id);
  made.loop.push(disk);
  return disk;
}
