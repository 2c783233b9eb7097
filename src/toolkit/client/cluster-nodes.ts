/** Helpers for commands that call every node of a cluster. */

import type { Command } from 'commander';
import { memberIdentity } from '../../admin/core/discovery.ts';
import { nodeId } from '../../core/identity.ts';
import { Semaphore } from '../../env/async.ts';
import { ClusterServiceDefinition } from '../../gen/kindred/v1/cluster.ts';
import {
  type NodeState,
  nodeStateToJSON,
  type PlacementNode,
  Topology,
  TopologyServiceDefinition,
} from '../../gen/kindred/v1/topology.ts';
import { enumText } from '../output/enum-text.ts';
import { UsageError } from '../output/terminal.ts';
import type { ClusterClient, Node } from './client.ts';
import { asFailure, CallFailure } from './failure.ts';
import { type ClusterNode, reachNode, routedNodes, verifier } from './node-route.ts';

export type NodeResponse<Response> =
  | { readonly kind: 'answer'; readonly node: ClusterNode; readonly response: Response }
  | { readonly kind: 'failure'; readonly node: ClusterNode; readonly failure: CallFailure };

/** The maximum number of concurrent calls. */
export const concurrentCallsMax = 16;

export function addNodeOption(command: Command): Command {
  return command.option('--node <ids>', 'comma-separated IDs of the nodes to include (default: all)');
}

/** Returns the topology from the first node that responds. Throws CallFailure. */
export async function clusterTopology(client: ClusterClient): Promise<Topology | undefined> {
  return (await client.query(TopologyServiceDefinition, 'getTopology', { includeTokens: false })).topology;
}

/** Like {@link clusterTopology}, but also returns the endpoint that responded. */
export function reportedTopology(
  client: ClusterClient,
): Promise<{ readonly endpoint: string; readonly topology: Topology }> {
  return client.read(async (node) => {
    const { topology } = await node.call(TopologyServiceDefinition, 'getTopology', { includeTokens: false });
    return { endpoint: node.endpoint, topology: topology ?? Topology.create() };
  });
}

/** Returns all nodes, or those listed in `chosen`, where a machine stands for its shards. Throws CallFailure, or UsageError for an unknown ID. */
export async function clusterNodes(
  client: ClusterClient,
  chosen: string | undefined,
): Promise<readonly ClusterNode[]> {
  const all = await verifiedNodes(client);
  if (chosen === undefined) return all;
  const names = chosen.split(',').map((name) => name.trim());
  const mayNameMachine = names.some((name) => all.some(({ id }) => id === `${name}-0`));
  const { status } = mayNameMachine
    ? await client.query(ClusterServiceDefinition, 'getClusterStatus', {})
    : {};
  const ids = names.flatMap((name) => {
    const shards = status?.members.filter(({ machine }) => machine === name) ?? [];
    return shards.length === 0 ? name : shards.map(({ id }) => id);
  });
  return [...new Set(ids)].map((id) => {
    const node = all.find((one) => one.id === id);
    if (node !== undefined) return node;
    throw new UsageError(
      `--node: unknown node "${id}"; the nodes are ${all.map((one) => one.id).join(', ')}`,
    );
  });
}

async function verifiedNodes(client: ClusterClient): Promise<readonly ClusterNode[]> {
  const { endpoint, topology } = await reportedTopology(client);
  const { clusterId } = topology;
  let members: Promise<readonly PlacementNode[]> | undefined;
  const identityOf = async (id: string): Promise<number | undefined> => {
    members ??= placedMembers(client);
    const identity = (await members).find((member) => member.id === id)?.identity;
    // Loaded on demand, because most commands don't need it.
    const { hash64 } = await import('../../env/xxhash.ts');
    // The endpoint reports a placeholder for a member whose store it doesn't know.
    return identity === memberIdentity(hash64, clusterId, nodeId(id), undefined) ? undefined : identity;
  };
  return routedNodes(topology, endpoint).map((node) => ({
    ...node,
    verify: verifier({ id: node.id, clusterId }, () => identityOf(node.id)),
  }));
}

/** Returns no members if the default bucket, whose placement lists their identities, is off limits or deleted. */
async function placedMembers(client: ClusterClient): Promise<readonly PlacementNode[]> {
  const request = { bucket: 'default', allRegions: true, endpoints: [] };
  try {
    return (await client.query(TopologyServiceDefinition, 'getPlacement', request)).nodes;
  } catch (error) {
    if (['PERMISSION_DENIED', 'NOT_FOUND', 'UNIMPLEMENTED'].includes(asFailure(error).code)) return [];
    throw error;
  }
}

/** Maps each member's ID to `up`, `suspect` or `failed`, according to the first node that responds. Throws CallFailure. */
export async function livenessOfMembers(client: ClusterClient): Promise<ReadonlyMap<string, string>> {
  const topology = await clusterTopology(client);
  return new Map((topology?.nodes ?? []).map(({ id, state }) => [id, nodeStateText(state)]));
}

/** Calls the nodes with limited concurrency, and returns their responses in the same order. */
export function askNodes<Response>(
  client: ClusterClient,
  nodes: readonly ClusterNode[],
  ask: (node: Node) => Promise<Response>,
): Promise<readonly NodeResponse<Response>[]> {
  const semaphore = new Semaphore(concurrentCallsMax);
  return Promise.all(nodes.map((node) => semaphore.run(() => askNode(client, node, ask))));
}

export function failureLines(responses: readonly NodeResponse<unknown>[]): string[] {
  return responses.flatMap((one) =>
    one.kind === 'failure' ? [`${one.node.id}: request failed: ${one.failure.message}\n`] : [],
  );
}

/** Calls one node, and returns a failure instead of throwing it. */
export async function askNode<Response>(
  client: ClusterClient,
  node: ClusterNode,
  ask: (node: Node) => Promise<Response>,
): Promise<NodeResponse<Response>> {
  const response = await reachNode(client, node, ask).catch(asFailure);
  if (response instanceof CallFailure) return { kind: 'failure', node, failure: response };
  return { kind: 'answer', node, response };
}

/** Returns `up`, `suspect` or `failed`. */
export function nodeStateText(state: NodeState): string {
  return enumText(nodeStateToJSON(state), 'NODE_STATE_');
}
