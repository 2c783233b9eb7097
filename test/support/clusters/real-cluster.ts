/** Real `kindred server` processes with real disks on free ports. They are killed by PID when the cluster is disposed. */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { ChannelCredentials } from 'nice-grpc';
import { Wan } from '../../../src/dev/wan.ts';
import { freePortBase } from '../../../tools/free-ports.ts';
import { program } from './program.ts';
import { RealNode } from './real-node.ts';
import { settled } from './settled.ts';
import { selfFoundingFlags, tolerantFlags } from './tolerant-settings.ts';
import { until } from './until.ts';

export { RealNode, until };

export const clusterId = 'test';

/** Flags that make nodes start, rebalance and reconnect sooner, for tests that don't depend on these defaults. */
export const quickFlags: readonly string[] = setFlags([
  'cluster.partitions=64',
  'peers.reconnect_ms_max=500',
]);

export interface RealClusterOptions {
  /** The nodes are named `n1`, `n2` and so on. Defaults to 3. */
  readonly nodes?: number;
  /** Replaces `nodes` with the number of nodes in each region. The nodes of `eu` are `eu1`, `eu2` and so on. */
  readonly regions?: Readonly<Record<string, number>>;
  /** Makes each node a machine with this many shards. Defaults to 1. Proxies and regions don't support shards. */
  readonly shards?: number;
  /** The round trip between regions. Defaults to 0. */
  readonly roundTripMs?: number;
  readonly network?: ClusterNetwork;
  readonly engine?: 'lsm' | 'btree' | 'memory';
  /** The `buckets` setting. With regions, it defaults to one `local-quorum` bucket with up to three copies in each region. */
  readonly buckets?: readonly object[] | undefined;
  /** Additional settings, such as `hints.bytes_max=0`. */
  readonly settings?: readonly string[];
  /** Leaves out the tolerant settings, for measurements of what users get. */
  readonly productDefaults?: boolean;
  /** Makes empty nodes wait for `kindred cluster init`, as they do by default. */
  readonly waitsForInit?: boolean;
  /** Lists the members and buckets in `kindred.yaml`, as most deployments do, instead of in flags. */
  readonly withFile?: boolean;
  readonly flags?: readonly string[];
  /** The script that the nodes run. Default: see `program.ts`. */
  readonly program?: string;
  /** Another checkout for the founding members to run, such as an earlier release. */
  readonly checkout?: string | undefined;
  /** Runs the nodes as a service manager would, so they obey a second signal and don't exit with this process. */
  readonly standalone?: boolean;
  /** Flags for Node.js. */
  readonly nodeFlags?: readonly string[];
  /** The parent of the data directories. Defaults to a temporary directory that is removed afterward. */
  readonly directory?: string;
  /** The startup timeout. Raise it for tests that run under heavy load. */
  readonly readyWithinMs?: number;
  /** The credentials for client connections. Defaults to plaintext. */
  readonly credentials?: ChannelCredentials | undefined;
  /** Per-node overrides. Their flags come last and take precedence. */
  readonly of?: (id: string) => NodeDifference;
  readonly onStart?: RealNode['onStart'];
}

export interface NodeDifference {
  /** The data directory, which may be on a disk that the test can break. */
  readonly data?: string | undefined;
  readonly ports?: RealNode['ports'] | undefined;
  /** Additional environment variables. */
  readonly environment?: RealNode['environment'];
  readonly flags?: readonly string[];
  readonly nodeFlags?: readonly string[];
}

/** Places the nodes, which it identifies by index. By default, they listen on 127.0.0.1 and dial each other directly. */
export interface ClusterNetwork {
  hostOf?(node: number): string;
  /** Returns the prefix for the command that starts the node. */
  commandPrefix?(node: number): readonly string[];
  /** Starts a proxy through which `from` reaches `port` of `to`, and returns the proxy's port. */
  proxy?(from: number, to: number, port: number): Promise<number>;
}

interface Member extends Pick<RealNode, 'id' | 'host' | 'ports'> {
  readonly index: number;
  readonly shards: number;
  readonly region: string | undefined;
}

export class RealCluster {
  readonly directory: string;
  /** Carries the peer traffic between regions. It runs in this process. */
  readonly wan: Wan;
  readonly #options: RealClusterOptions;
  readonly #members: Member[] = [];
  readonly #nodes: RealNode[] = [];
  readonly #founders: RealNode[] = [];

  private constructor(options: RealClusterOptions) {
    this.directory = options.directory ?? mkdtempSync(join(tmpdir(), 'kindred-cluster-'));
    this.wan = new Wan(Object.keys(options.regions ?? {}), options.roundTripMs);
    this.#options = options;
  }

  static async start(options: RealClusterOptions = {}): Promise<RealCluster> {
    const cluster = await RealCluster.plan(options);
    for (const node of cluster.nodes) node.start();
    try {
      await cluster.ready();
    } catch (error) {
      await cluster[Symbol.asyncDispose]();
      throw error;
    }
    return cluster;
  }

  /** Creates the cluster without starting any nodes. */
  static async plan(options: RealClusterOptions = {}): Promise<RealCluster> {
    const { nodes = 3, regions, checkout } = options;
    const cluster = new RealCluster(options);
    for (const [prefix, count] of Object.entries(regions ?? { n: nodes })) {
      const region = regions === undefined ? undefined : prefix;
      for (let number = 1; number <= count; number++) await cluster.#addMember(`${prefix}${number}`, region);
    }
    const flags = [...cluster.#foundingFlags(), ...(options.waitsForInit ? [] : selfFoundingFlags)];
    for (const member of cluster.#members) cluster.#founders.push(await cluster.#addNode(member, flags));
    if (checkout !== undefined) for (const node of cluster.nodes) node.runsFrom(checkout);
    return cluster;
  }

  /** The founding members, followed by the nodes that `join` has started. Nodes stay in the list after they leave. */
  get nodes(): readonly RealNode[] {
    return this.#nodes;
  }

  /** Returns a node by its ID or index. */
  node(which: string | number): RealNode {
    const node = this.#nodes.find(({ id }, index) => id === which || index === which);
    if (node === undefined) throw new Error(`there is no node ${which}`);
    return node;
  }

  nodesIn(region: string): readonly RealNode[] {
    return this.#nodes.filter((_, index) => this.#members[index]?.region === region);
  }

  others(than: RealNode): readonly RealNode[] {
    return this.#nodes.filter((node) => node !== than);
  }

  /** Starts a node that waits to be added to the cluster. */
  async join(
    seed: RealNode,
    id = `n${this.#nodes.length + 1}`,
    region?: string,
    shards?: number,
  ): Promise<RealNode> {
    const member = await this.#addMember(id, region, shards);
    const node = await this.#addNode(member, [
      ...memberFlag(member),
      '--join',
      `${seed.host}:${seed.ports.peer}`,
    ]);
    node.start();
    return node;
  }

  /** Waits until the founding members have settled. */
  async ready(withinMs: number | undefined = this.#options.readyWithinMs): Promise<void> {
    // A node that fails to start reports its log here.
    await Promise.all(this.#founders.map((node) => node.ready(withinMs)));
    const members = this.#founders.flatMap((node) =>
      node.members.map(({ id, channel, httpOrigin }) => ({
        id,
        channel,
        httpOrigin,
        get isRunning() {
          return node.isRunning;
        },
      })),
    );
    await settled(members, withinMs);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    for (const node of this.nodes)
      for (const { channel } of new Set([node, ...node.members])) channel.close();
    await Promise.all(this.nodes.map((node) => node.kill('SIGKILL')));
    await this.wan.close();
    if (this.#options.directory === undefined) rmSync(this.directory, { recursive: true, force: true });
  }

  async #addMember(
    id: string,
    region: string | undefined,
    shards = this.#options.shards ?? 1,
  ): Promise<Member> {
    const { network, of } = this.#options;
    const client = await freePortBase(shards === 1 ? 1 : 1 + shards);
    const ports = of?.(id).ports ?? { client, peer: client + 100, http: client + 200 };
    const index = this.#members.length;
    const member = { id, index, shards, region, host: network?.hostOf?.(index) ?? '127.0.0.1', ports };
    this.#members.push(member);
    return member;
  }

  #foundingFlags(): readonly string[] {
    const { regions, buckets = regions && [regionalBucket(regions)], withFile } = this.#options;
    if (!withFile) {
      const settings = buckets === undefined ? [] : [`buckets=${JSON.stringify(buckets)}`];
      return [...this.#members.flatMap(memberFlag), ...setFlags(settings)];
    }
    const members = this.#members.map(({ id, region, host, ports, shards }) => {
      const entry = {
        id,
        region,
        host,
        client_port: ports.client,
        peer_port: ports.peer,
        http_port: ports.http,
      };
      return shards === 1 ? entry : { ...entry, shards };
    });
    const path = join(this.directory, 'kindred.yaml');
    // JSON is valid YAML.
    writeFileSync(path, JSON.stringify({ members, buckets }));
    return ['--config', path];
  }

  async #addNode(member: Member, membershipFlags: readonly string[]): Promise<RealNode> {
    const options = this.#options;
    const { id, index, host, ports } = member;
    const { engine = 'lsm', settings = [], flags = [], nodeFlags = [], network } = options;
    const { data = join(this.directory, id), ...own } = options.of?.(id) ?? {};
    const command = [
      network?.commandPrefix?.(index) ?? [],
      [process.execPath, ...nodeFlags, ...(own.nodeFlags ?? []), options.program ?? program],
      // The IPC channel makes the node exit if the test process dies for any reason.
      ['server', ...(options.standalone === true ? [] : ['--exit-with-parent']), '--log-format', 'json'],
      ['--node', id, '--data', data, '--engine', engine, '--cluster-id', clusterId],
      membershipFlags,
      await this.#routeFlags(member),
      options.productDefaults ? [] : tolerantFlags,
      setFlags(settings),
      flags,
      own.flags ?? [],
    ].flat();
    const node = new RealNode(id, ports, data, command, host, options.credentials);
    if (member.shards > 1) node.members = shardsOf(node, member.shards, options.credentials);
    node.environment = own.environment;
    node.onStart = options.onStart;
    this.#nodes.push(node);
    return node;
  }

  async #routeFlags(from: Member): Promise<readonly string[]> {
    const routes: object[] = [];
    for (const { index, region, host, ports } of this.#members.filter((member) => member !== from)) {
      const port =
        from.region && region && from.region !== region
          ? await this.wan.proxy(from.region, region, ports.peer)
          : await this.#options.network?.proxy?.(from.index, index, ports.peer);
      if (port !== undefined) routes.push({ host, peer_port: ports.peer, via_host: host, via_port: port });
    }
    // The releases before 0.3.0, which tests start to write old data, reject this setting even if the list is empty.
    return routes.length === 0 ? [] : setFlags([`peers.routes=${JSON.stringify(routes)}`]);
  }
}

function setFlags(settings: readonly string[]): readonly string[] {
  return settings.flatMap((setting) => ['--set', setting]);
}

function shardsOf(
  { id, host, ports, data }: RealNode,
  count: number,
  credentials?: ChannelCredentials,
): RealNode[] {
  return Array.from({ length: count }, (_, index) => {
    const own = { client: ports.client + 1 + index, peer: ports.peer + index, http: ports.http + 1 + index };
    return new RealNode(`${id}-${index}`, own, join(data, `${id}-${index}`), [], host, credentials);
  });
}

function memberFlag({ id, region, host, ports, shards }: Member): readonly string[] {
  const name = region === undefined ? id : `${region}/${id}`;
  return [
    '--member',
    `${name}@${host}:${ports.client}:${ports.peer}:${ports.http}${shards === 1 ? '' : `#${shards}`}`,
  ];
}

function regionalBucket(regions: Readonly<Record<string, number>>): object {
  const founding = Object.entries(regions).filter(([, count]) => count > 0);
  const copies = Object.fromEntries(founding.map(([region, count]) => [region, Math.min(3, count)]));
  return { name: 'default', copies, read_level: 'local-quorum', write_level: 'local-quorum' };
}
