/** A cluster of five real nodes for survival campaigns, with helpers to observe it. */

import { NodeState } from '../../src/gen/kindred/v1/topology.ts';
import { CHAOS_PORTS, ChaosCluster } from '../chaos/chaos-cluster.ts';
import { LinkProxyNetwork } from '../chaos/link-proxy.ts';
import { inspectMachine } from '../chaos/machine.ts';
import { NamespaceNetwork } from '../chaos/namespaces.ts';
import type { ChaosNetwork } from '../chaos/network.ts';
import { pause } from '../chaos/program.ts';
import { RunDirectory } from '../chaos/run-directory.ts';
import type { RealNode } from '../support/clusters/real-cluster.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { MetricSamples } from './metric-samples.ts';

export interface SurvivalClusterOptions {
  readonly nodes: number;
  readonly engine: 'lsm' | 'btree';
  /** Allows links to be cut, which requires a namespace for each node or a proxy in front of each peer port. */
  readonly cuttable?: boolean;
  /** Additional settings, such as `hints.bytes_max=0`. */
  readonly settings?: readonly string[];
  /** The checkout that the nodes run initially. Defaults to this one. */
  readonly checkout?: string;
  /** Configures members and buckets with a file. */
  readonly withFile?: boolean;
  /** Buckets to create in addition to the standard ones. */
  readonly buckets?: readonly object[];
}

const askMs = 2_000;
const askAgainMs = 20;

/** Nodes with plain disks and separate addresses. Disposing the cluster removes all of its resources. */
export class SurvivalCluster {
  readonly chaos: ChaosCluster;
  readonly #stack: AsyncDisposableStack;

  private constructor(chaos: ChaosCluster, stack: AsyncDisposableStack) {
    this.chaos = chaos;
    this.#stack = stack;
  }

  static async start(options: SurvivalClusterOptions): Promise<SurvivalCluster> {
    await using stack = new AsyncDisposableStack();
    const directory = stack.use(new RunDirectory());
    const { nodes, engine, settings = [], checkout, withFile = false, buckets = [] } = options;
    const network = options.cuttable
      ? await cuttableNetwork(directory, nodes, stack)
      : plainNetwork(directory);
    const chaos = stack.use(
      await ChaosCluster.start(directory, network, {
        nodes,
        engine,
        disk: 'plain',
        settings,
        withFile,
        buckets,
        ...(checkout !== undefined && { checkout }),
      }),
    );
    return new SurvivalCluster(chaos, stack.move());
  }

  get nodes(): readonly RealNode[] {
    return this.chaos.nodes;
  }

  node(number: number): RealNode {
    return this.chaos.node(number);
  }

  others(than: RealNode): readonly RealNode[] {
    return this.nodes.filter((node) => node !== than);
  }

  /** Returns the node's view of its peers' states, by ID. */
  async statesSeenBy(node: RealNode): Promise<ReadonlyMap<string, NodeState>> {
    const response = await node.topology.getTopology({}, { signal: AbortSignal.timeout(askMs) });
    return new Map(
      response.topology?.nodes.filter(({ id }) => id !== node.id).map(({ id, state }) => [id, state]),
    );
  }

  /** Returns a key's replicas in preference order. */
  async replicasOf(key: Buffer): Promise<readonly string[]> {
    const { replicas } = await this.node(0).topology.locate({ key: { bucket: '', key } });
    return replicas.filter(({ home: replica }) => replica).map(({ nodeId }) => nodeId);
  }

  /** Waits until every node sees all others as up. */
  async allUp(withinMs: number): Promise<void> {
    await Promise.all(
      this.nodes.map((node) =>
        waitFor(`${node.id} sees all up`, withinMs, async () =>
          [...(await this.statesSeenBy(node)).values()].every((state) => state === NodeState.NODE_STATE_UP),
        ),
      ),
    );
  }

  async metricsOf(node: RealNode): Promise<MetricSamples> {
    const response = await fetch(`http://${node.host}:${node.ports.http}/metrics`, {
      signal: AbortSignal.timeout(10_000),
    });
    return MetricSamples.parse(await response.text());
  }

  /** Sums the metric over all responding nodes and all unspecified labels. */
  async sum(name: string, labels: Readonly<Record<string, string>> = {}): Promise<number> {
    const all = await Promise.all(this.nodes.map((node) => this.metricsOf(node).catch(() => undefined)));
    return all.reduce((sum, samples) => sum + (samples?.sum(name, labels) ?? 0), 0);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.#stack[Symbol.asyncDispose]();
  }
}

/** Waits for a condition and returns how long that took. An error counts as false. Throws on timeout. */
export async function waitFor(
  what: string,
  withinMs: number,
  condition: () => Promise<boolean>,
): Promise<number> {
  const fromMs = performance.now();
  let last: unknown;
  for (;;) {
    try {
      if (await condition()) return performance.now() - fromMs;
    } catch (error) {
      last = error;
    }
    if (performance.now() - fromMs > withinMs) {
      throw new Error(`timed out after ${Math.round(withinMs / 1000)} s waiting until ${what}`, {
        cause: last,
      });
    }
    await pause(askAgainMs);
  }
}

/** Prefers namespaces, because they really drop packets, as a failed network does. */
async function cuttableNetwork(
  directory: RunDirectory,
  nodes: number,
  stack: AsyncDisposableStack,
): Promise<ChaosNetwork> {
  const missing = await inspectMachine();
  if (!missing.has('namespaces')) return await NamespaceNetwork.make(directory, nodes);
  const options = { peerPort: CHAOS_PORTS.peer, random: new SeededRandom(1) };
  return stack.use(await LinkProxyNetwork.make(directory, nodes, options));
}

/** Returns a network in which nodes connect directly. */
function plainNetwork(directory: RunDirectory): ChaosNetwork {
  const host = (node: number): string => `127.${directory.subnet.join('.')}.${11 + node}`;
  const never = (): Promise<void> => Promise.reject(new Error('assertion failed: these links cannot be cut'));
  return {
    kind: 'proxies',
    memberHost: host,
    listenHost: host,
    commandPrefix: () => [],
    started() {},
    cut: never,
    heal: never,
  };
}
