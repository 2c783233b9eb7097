/** For commands that call every node of a cluster: finds the nodes, and calls each. */

import type { Command } from 'commander';
import { Semaphore } from '../../env/async.ts';
import {
  type NodeState,
  nodeStateToJSON,
  type Topology,
  TopologyServiceDefinition,
} from '../../gen/kindred/v1/topology.ts';
import { UsageError } from '../output/terminal.ts';
import type { ClusterClient, Node } from './client.ts';
import { CallFailure } from './failure.ts';

/** A node that can be asked. */
export interface ClusterNode {
  readonly id: string;
  /** Where clients reach it. */
  readonly address: string;
}

/** What a node answered, or why it did not. */
export type NodeResponse<Response> =
  | { readonly kind: 'answer'; readonly node: ClusterNode; readonly response: Response }
  | { readonly kind: 'failure'; readonly node: ClusterNode; readonly failure: CallFailure };

/** Nodes that are asked at the same time. */
const askedAtOnceMax = 16;

/** Adds the option that chooses nodes. */
export function addNodeOption(command: Command): Command {
  return command.option('--node <ids>', 'comma-separated IDs of the nodes to include (default: all)');
}

/** The topology as the first node that responds sees it. Throws CallFailure. */
export async function clusterTopology(client: ClusterClient): Promise<Topology | undefined> {
  return (await client.query(TopologyServiceDefinition, 'getTopology', { includeTokens: false })).topology;
}

/** The nodes of the cluster, or those of them that `chosen` names. Throws CallFailure, or UsageError for a name that no node has. */
export async function clusterNodes(
  client: ClusterClient,
  chosen: string | undefined,
): Promise<readonly ClusterNode[]> {
  const topology = await clusterTopology(client);
  const all = (topology?.nodes ?? []).map(({ id, address }) => ({ id, address }));
  if (chosen === undefined) return all;
  return [...new Set(chosen.split(',').map((id) => id.trim()))].map((id) => {
    const node = all.find((one) => one.id === id);
    if (node !== undefined) return node;
    throw new UsageError(`--node: there is no "${id}", only ${all.map((one) => one.id).join(', ')}`);
  });
}

/** How the first node that answers sees each member: `up`, `suspect` or `failed`, by id. Throws CallFailure. */
export async function livenessOfMembers(client: ClusterClient): Promise<ReadonlyMap<string, string>> {
  const topology = await clusterTopology(client);
  return new Map((topology?.nodes ?? []).map(({ id, state }) => [id, nodeStateText(state)]));
}

/** Calls each of the nodes, some at a time, and gives their answers in the same order. */
export function askNodes<Response>(
  client: ClusterClient,
  nodes: readonly ClusterNode[],
  ask: (node: Node) => Promise<Response>,
): Promise<readonly NodeResponse<Response>[]> {
  const semaphore = new Semaphore(askedAtOnceMax);
  return Promise.all(nodes.map((node) => semaphore.run(() => askNode(client, node, ask))));
}

/** One line for each node that didn't respond. */
export function failureLines(responses: readonly NodeResponse<unknown>[]): string[] {
  return responses.flatMap((one) =>
    one.kind === 'failure' ? [`${one.node.id}: does not answer here: ${one.failure.message}\n`] : [],
  );
}

/** Calls one node, and returns a failure instead of throwing it. */
export async function askNode<Response>(
  client: ClusterClient,
  node: ClusterNode,
  ask: (node: Node) => Promise<Response>,
): Promise<NodeResponse<Response>> {
  try {
    const response = await client.at(node.address, false, ask);
    return { kind: 'answer', node, response };
  } catch (error) {
    if (error instanceof CallFailure) return { kind: 'failure', node, failure: error };
    throw error;
  }
}

/** `up`, `suspect`, `failed`. */
export function nodeStateText(state: NodeState): string {
  return nodeStateToJSON(state)
    .replace(/^NODE_STATE_/, '')
    .toLowerCase();
}
