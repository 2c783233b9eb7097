/** Real `kindred server` processes in several regions. Peer traffic between regions crosses `wan`, which runs in this process. */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { Wan } from '../../../src/cli/dev/wan.ts';
import { freePorts } from '../../../tools/free-ports.ts';
import { program } from './program.ts';
import { type RealClusterOptions, RealNode, until } from './real-cluster.ts';

export interface RegionalClusterOptions extends Omit<RealClusterOptions, 'nodes'> {
  /** The number of nodes in each region. The nodes of `eu` are `eu1`, `eu2` and so on. Default: three each in `eu` and `us`. */
  readonly regions?: Readonly<Record<string, number>>;
  /** Default 0. */
  readonly roundTripMs?: number;
  /**
   * The `buckets` setting. By default, the default bucket has up to three copies in each founding region and uses `local-quorum`.
   */
  readonly buckets?: readonly object[];
  /** The regions whose nodes aren't founding members. Start those nodes yourself, and then add them with a plan. */
  readonly joining?: readonly string[];
}

interface Planned {
  readonly id: string;
  readonly region: string;
  readonly ports: RealNode['ports'];
}

export class RegionalCluster {
  readonly wan: Wan;
  readonly directory: string;
  readonly #byRegion = new Map<string, RealNode[]>();
  readonly #options: RegionalClusterOptions;

  private constructor(regions: readonly string[], options: RegionalClusterOptions) {
    this.wan = new Wan(regions, options.roundTripMs);
    this.directory = options.directory ?? mkdtempSync(join(tmpdir(), 'kindred-regions-'));
    this.#options = options;
  }

  /** Starts the founding members, and waits until they are ready. */
  static async start(options: RegionalClusterOptions = {}): Promise<RegionalCluster> {
    const cluster = await RegionalCluster.plan(options);
    const founders = cluster.nodes.filter((node) => !options.joining?.includes(cluster.regionOf(node)));
    for (const node of founders) node.start();
    try {
      await cluster.ready(founders);
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  /** Creates the cluster and its proxies without starting any nodes. */
  static async plan(options: RegionalClusterOptions = {}): Promise<RegionalCluster> {
    const { regions = { eu: 3, us: 3 }, joining = [] } = options;
    const planned: Planned[] = [];
    for (const [region, count] of Object.entries(regions)) {
      for (let number = 1; number <= count; number++) {
        const [client, peer, http] = (await freePorts(3)) as [number, number, number];
        planned.push({ id: `${region}${number}`, region, ports: { client, peer, http } });
      }
    }
    const founders = planned.filter(({ region }) => !joining.includes(region));
    const copies = Object.fromEntries(
      founders.map(({ region }) => [region, Math.min(3, regions[region] ?? 0)]),
    );
    const {
      buckets = [{ name: 'default', copies, read_level: 'local-quorum', write_level: 'local-quorum' }],
    } = options;
    const founding = [...founders.flatMap(memberFlag), '--set', `buckets=${JSON.stringify(buckets)}`];
    const seeds = founders.flatMap(({ ports }) => ['--join', `127.0.0.1:${ports.peer}`]);
    const cluster = new RegionalCluster(Object.keys(regions), options);
    for (const region of Object.keys(regions)) {
      const routes = await cluster.#routesFrom(region, planned);
      const nodes = planned
        .filter((node) => node.region === region)
        .map((node) =>
          cluster.#nodeOf(node, [
            ...(joining.includes(region) ? [...memberFlag(node), ...seeds] : founding),
            ...routes,
          ]),
        );
      cluster.#byRegion.set(region, nodes);
    }
    return cluster;
  }

  get nodes(): readonly RealNode[] {
    return [...this.#byRegion.values()].flat();
  }

  nodesIn(region: string): readonly RealNode[] {
    return this.#byRegion.get(region) ?? [];
  }

  node(id: string): RealNode {
    const node = this.nodes.find((one) => one.id === id);
    if (node === undefined) throw new Error(`there is no node ${id}`);
    return node;
  }

  regionOf(node: RealNode): string {
    return [...this.#byRegion].find(([, nodes]) => nodes.includes(node))?.[0] as string;
  }

  /** Waits until each of `nodes` is ready and can reach all members. */
  async ready(nodes: readonly RealNode[] = this.nodes): Promise<void> {
    const { readyWithinMs = 120_000 } = this.#options;
    await Promise.all(nodes.map((node) => node.ready(readyWithinMs)));
    for (const node of nodes) {
      await until(async () => {
        const { alarms } = await node.diagnostics.getNodeStatus({});
        return !alarms.some((alarm) => this.nodes.some(({ id }) => alarm.startsWith(`${id} is `)));
      }, readyWithinMs);
    }
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.nodes) node.channel.close();
    await Promise.all(this.nodes.map((node) => node.kill('SIGKILL')));
    await this.wan.close();
    if (this.#options.directory === undefined) rmSync(this.directory, { recursive: true, force: true });
  }

  async #routesFrom(region: string, planned: readonly Planned[]): Promise<string[]> {
    const routes = await Promise.all(
      planned
        .filter((target) => target.region !== region)
        .map(async (target) => ({
          host: '127.0.0.1',
          peer_port: target.ports.peer,
          via_host: '127.0.0.1',
          via_port: await this.wan.proxy(region, target.region, target.ports.peer),
        })),
    );
    return ['--set', `peers.routes=${JSON.stringify(routes)}`];
  }

  #nodeOf({ id, ports }: Planned, clusterFlags: readonly string[]): RealNode {
    const options = this.#options;
    const { data = join(this.directory, id), flags = [], environment } = options.of?.(id) ?? {};
    const command = [
      ...[
        process.execPath,
        ...(options.nodeFlags ?? []),
        options.program ?? program,
        'server',
        '--exit-with-parent',
      ],
      ...[
        '--node',
        id,
        '--data',
        data,
        '--engine',
        options.engine ?? 'lsm',
        '--log-format',
        'json',
        '--cluster-id',
        'test',
      ],
      ...clusterFlags,
      ...(options.flags ?? []),
      ...flags,
    ];
    const node = new RealNode(id, ports, data, command, '127.0.0.1', options.credentials);
    node.environment = environment;
    return node;
  }
}

function memberFlag({ id, region, ports }: Planned): string[] {
  return ['--member', `${region}/${id}@127.0.0.1:${ports.client}:${ports.peer}:${ports.http}`];
}
