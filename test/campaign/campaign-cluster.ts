/** Starts and observes the cluster of a campaign. */

import { mkdtempSync } from 'node:fs';
import { join } from 'node:path';
import type { NodeState } from '../../src/gen/kindred/v1/topology.ts';
import { root, runCommand } from '../../tools/command.ts';
import { inspectMachine } from '../chaos/machine.ts';
import { NamespaceNetwork } from '../chaos/namespaces.ts';
import type { ChaosNetwork, NetworkKind } from '../chaos/network.ts';
import { ProxyNetwork } from '../chaos/proxy-network.ts';
import { programVariable } from '../support/clusters/program.ts';
import { RealCluster, type RealClusterOptions, type RealNode } from '../support/clusters/real-cluster.ts';
import { SeededRandom } from '../support/fakes/seeded-random.ts';
import { workloadBuckets } from '../workload/workload-buckets.ts';
import type { CampaignOptions } from './campaign.ts';

/** Under Vitest, the nodes run the bundle. Otherwise, they start through the launcher, which sets the V8 flags that users get. */
export const program: string = process.env[programVariable] ?? join(root, 'bin/kindred.js');
const commandMsMax = 3_600_000;

/** Starts nodes with the product's default settings. A cluster without regions has the workload's buckets in addition to `buckets`. */
export async function startCluster(
  { nodes, shards = 1, engine, directory }: CampaignOptions,
  { buckets = [], ...options }: RealClusterOptions = {},
): Promise<RealCluster> {
  return await RealCluster.start({
    nodes,
    shards,
    engine,
    program,
    productDefaults: true,
    directory: mkdtempSync(join(directory.path, 'cluster-')),
    onStart: (pid) => directory.note(pid),
    buckets: options.regions === undefined ? [...workloadBuckets, ...buckets] : undefined,
    ...options,
  });
}

/** Prefers namespaces, because they really drop packets, as a failed network does. */
export async function cuttableNetwork(options: CampaignOptions, kind?: NetworkKind): Promise<ChaosNetwork> {
  const usesProxies =
    kind === undefined ? (await inspectMachine(['namespaces'])).size > 0 : kind === 'proxies';
  if (usesProxies) return new ProxyNetwork(new SeededRandom(options.seed));
  return await NamespaceNetwork.make(options.directory, options.nodes);
}

/** Returns the node's view of its peers' states, by ID. */
export async function statesSeenBy(node: RealNode): Promise<ReadonlyMap<string, NodeState>> {
  const { topology } = await node.topology.getTopology({}, { signal: AbortSignal.timeout(2_000) });
  return new Map(topology?.nodes.filter(({ id }) => id !== node.id).map(({ id, state }) => [id, state]));
}

/** Returns a key's replicas in preference order. */
export async function replicasOf(cluster: RealCluster, key: Buffer): Promise<readonly string[]> {
  const { replicas } = await cluster.node(0).topology.locate({ key: { key } });
  return replicas.filter((replica) => replica.home).map(({ nodeId }) => nodeId);
}

/** Sums the metric over all responding nodes and all unspecified labels. */
export async function metricSum({ nodes }: RealCluster, name: string, labels = {}): Promise<number> {
  const all = await Promise.all(nodes.map((node) => node.metrics().catch(() => undefined)));
  return all.reduce((sum, samples) => sum + (samples?.sum(name, labels) ?? 0), 0);
}

/** Runs the command-line tool against these nodes, and returns its stdout. Throws if it fails. */
export function runKindred(nodes: readonly RealNode[], ...args: readonly string[]): Promise<string> {
  return runKindredWith({}, nodes, args);
}

export async function runKindredWith(
  environment: NodeJS.ProcessEnv,
  nodes: readonly RealNode[],
  args: readonly string[],
): Promise<string> {
  const all = [program, ...args, ...nodes.flatMap(({ address }) => ['--endpoint', address])];
  const { exitCode, stdout, output } = await runCommand(process.execPath, all, {
    timeoutMs: commandMsMax,
    environment,
  });
  if (exitCode !== 0) throw new Error(`kindred ${args.join(' ')} exited with ${exitCode}:\n${output}`);
  return stdout;
}
