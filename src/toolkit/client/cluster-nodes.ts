/** Helpers for commands that call every node of a cluster. */

import type { Command } from 'commander';
import { memberIdentity } from '../../admin/core/discovery.ts';
import { nodeId } from '../../core/identity.ts';
import { Semaphore } from '../../env/async.ts';
import { BucketServiceDefinition } from '../../gen/kindred/v1/bucket.ts';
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
import { type ClusterNode, reachNode, verifier } from './node-route.ts';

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

/**
 * Returns all nodes, or those listed in `chosen`, where a machine stands for its shards. If a node's identity is unknown, a command may
 * inspect it after checking its names, but may not act on it. Throws CallFailure, or UsageError for an unknown ID.
 */
export async function clusterNodes(
  client: ClusterClient,
  chosen: string | undefined,
  purpose: 'inspect' | 'act',
): Promise<readonly ClusterNode[]> {
  const all = await verifiedNodes(client, purpose);
  if (chosen === undefined) return all;
  const names = chosen.split(',').map((name) => name.trim());
  const mayNeedMachines =
    names.some((name) => !all.some(({ id }) => id === name)) && all.some(({ id }) => id.endsWith('-0'));
  const { status } = mayNeedMachines
    ? await client.query(ClusterServiceDefinition, 'getClusterStatus', {})
    : {};
  const shards = status?.members.filter(({ id, machine }) => machine && all.some((one) => one.id === id));
  const machines = Map.groupBy(shards ?? [], ({ machine }) => machine);
  const ids = names.flatMap((name) => machines.get(name)?.map(({ id }) => id) ?? name);
  return [...new Set(ids)].map((id) => {
    const node = all.find((one) => one.id === id);
    if (node !== undefined) return node;
    const machineList =
      machines.size === 0 ? '' : `the machines are ${[...machines.keys()].join(', ')}, and `;
    throw new UsageError(
      `--node: unknown node "${id}"; ${machineList}the nodes are ${all.map((one) => one.id).join(', ')}`,
    );
  });
}

async function verifiedNodes(
  client: ClusterClient,
  purpose: 'inspect' | 'act',
): Promise<readonly ClusterNode[]> {
  const { endpoint, topology } = await reportedTopology(client);
  const { clusterId } = topology;
  const identities = await memberIdentities(client, clusterId);
  return topology.nodes.map(({ id, address }) => {
    // The user vouches for the endpoints.
    const unknown = purpose === 'act' && !client.endpoints.includes(address) ? 'reject' : 'names-only';
    return { id, address, via: endpoint, verify: verifier({ id, clusterId }, identities.get(id) ?? unknown) };
  });
}

/** Returns the identities that an endpoint knows. */
async function memberIdentities(
  client: ClusterClient,
  clusterId: string,
): Promise<ReadonlyMap<string, number | undefined>> {
  const members = (await placedMembers(client)) ?? [];
  // Loaded on demand, because most commands don't need it.
  const { hash64 } = await import('../../env/xxhash.ts');
  // The endpoint reports a placeholder for a member that it has no connection to.
  const known = members.filter(
    ({ id, identity }) => identity !== memberIdentity(hash64, clusterId, nodeId(id), undefined),
  );
  return new Map(known.map(({ id, identity }) => [id, identity]));
}

/** The placement of any bucket lists the members' identities. Returns undefined if the caller can't get one. */
async function placedMembers(client: ClusterClient): Promise<readonly PlacementNode[] | undefined> {
  const membersOf = async (bucket: string): Promise<readonly PlacementNode[]> =>
    (
      await client.query(TopologyServiceDefinition, 'getPlacement', {
        bucket,
        allRegions: true,
        endpoints: [],
      })
    ).nodes;
  const unavailable = (error: unknown): undefined => {
    if (!['PERMISSION_DENIED', 'NOT_FOUND'].includes(asFailure(error).code)) throw error;
  };
  const members = await membersOf('default').catch(unavailable);
  if (members !== undefined) return members;
  const listed = await client
    .query(BucketServiceDefinition, 'listBuckets', { pageSize: 1, pageToken: '' })
    .catch(unavailable);
  const [bucket] = listed?.buckets ?? [];
  return bucket && (await membersOf(bucket.name).catch(unavailable));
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
